package docs_test

import (
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestOptionsHaveExamples checks that each option occurs in a file of
// its package that has examples with output.
func TestOptionsHaveExamples(t *testing.T) {
	for name, dir := range map[string]string{"rocketmq": "..", "producer": "../producer", "consumer": "../consumer", "txn": "../txn"} {
		paths, err := filepath.Glob(filepath.Join(dir, "*.go"))
		require.NoError(t, err)
		var options []string
		shown := map[string]bool{}
		for _, path := range paths {
			isTest := strings.HasSuffix(path, "_test.go")
			if isTest && !strings.Contains(filepath.Base(path), "example") {
				continue
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
			require.NoError(t, err)
			for _, e := range doc.Examples(file) {
				assert.NotEmpty(t, e.Output, "%s: Example%s does not run", path, e.Name)
			}
			ast.Inspect(file, func(n ast.Node) bool {
				switch n := n.(type) {
				case *ast.FuncDecl:
					if !isTest && isOption(n) {
						options = append(options, n.Name.Name)
					}
				case *ast.SelectorExpr:
					if pkg, ok := n.X.(*ast.Ident); ok && isTest && pkg.Name == name {
						shown[n.Sel.Name] = true
					}
				}
				return true
			})
		}
		require.NotEmpty(t, options, name)
		for _, option := range options {
			assert.True(t, shown[option], "no example shows %s.%s", name, option)
		}
	}
}

func isOption(f *ast.FuncDecl) bool {
	if f.Recv != nil || !f.Name.IsExported() || f.Type.Results.NumFields() != 1 {
		return false
	}
	if _, ok := f.Type.Results.List[0].Type.(*ast.InterfaceType); ok {
		return true // an option of several constructors
	}
	result, ok := f.Type.Results.List[0].Type.(*ast.Ident)
	return ok && strings.HasSuffix(result.Name, "Option")
}
