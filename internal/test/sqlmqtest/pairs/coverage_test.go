package pairs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestEveryOptionIsCovered checks that a feature covers each function that returns an option, a route or middleware.
func TestEveryOptionIsCovered(t *testing.T) {
	var covered []string
	for _, f := range features {
		covered = append(covered, f.covers...)
	}
	for _, f := range polledFeatures {
		covered = append(covered, f.name)
	}
	for _, pkg := range []string{"consumer", "event", "sqlmq"} {
		options := optionsIn(t, pkg)
		require.NotEmpty(t, options, pkg)
		for _, name := range options {
			assert.Contains(t, covered, name, "add a feature for it; see doc.go")
		}
	}
}

// optionsIn returns the qualified names of the options of a package.
func optionsIn(t *testing.T, pkg string) (names []string) {
	paths, err := filepath.Glob(filepath.Join("../../../..", pkg, "*.go"))
	require.NoError(t, err)
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
		require.NoError(t, err)
		for _, decl := range file.Decls {
			f, ok := decl.(*ast.FuncDecl)
			if !ok || !isOption(f) {
				continue
			}
			if f.Recv == nil {
				names = append(names, pkg+"."+f.Name.Name)
			} else if receiver := typeName(f.Recv.List[0].Type); token.IsExported(receiver) {
				names = append(names, pkg+"."+receiver+"."+f.Name.Name)
			}
		}
	}
	return names
}

func isOption(f *ast.FuncDecl) bool {
	if !f.Name.IsExported() || f.Type.Results.NumFields() == 0 {
		return false
	}
	if _, ok := f.Type.Results.List[0].Type.(*ast.InterfaceType); ok {
		return true // an option of several constructors
	}
	result := typeName(f.Type.Results.List[0].Type)
	return strings.HasSuffix(result, "Option") || result == "Route" || result == "Middleware"
}

// typeName returns the name of a type without its package, pointer and type parameters, or "" if the type has no name.
func typeName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.StarExpr:
		return typeName(e.X)
	case *ast.IndexExpr:
		return typeName(e.X)
	case *ast.IndexListExpr:
		return typeName(e.X)
	}
	return ""
}
