package docs_test

import (
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// documentation returns that of a public package, as pkg.go.dev shows it.
func documentation(t *testing.T, dir string) *doc.Package {
	t.Helper()
	names, err := filepath.Glob(filepath.Join("..", dir, "*.go"))
	require.NoError(t, err)
	set := token.NewFileSet()
	var files []*ast.File
	for _, name := range names {
		file, err := parser.ParseFile(set, name, nil, parser.ParseComments|parser.SkipObjectResolution)
		require.NoError(t, err)
		files = append(files, file)
	}
	p, err := doc.NewFromFiles(set, files, path.Join("github.com/gorocketmq/rocketmq", dir))
	require.NoError(t, err)
	return p
}

// exported returns the names at the top level of a package.
func exported(p *doc.Package) (names []string) {
	values, funcs := slices.Concat(p.Consts, p.Vars), slices.Clone(p.Funcs)
	for _, typ := range p.Types {
		names = append(names, typ.Name)
		values, funcs = slices.Concat(values, typ.Consts, typ.Vars), append(funcs, typ.Funcs...)
	}
	for _, v := range values {
		names = append(names, v.Names...)
	}
	for _, f := range funcs {
		names = append(names, f.Name)
	}
	return names
}

// Names in the text, unlike those in blocks of code, are not compiled.
func TestNamesInTheManualExist(t *testing.T) {
	names := map[string][]string{}
	for _, dir := range publicPackages {
		p := documentation(t, dir)
		names[p.Name] = exported(p)
	}
	qualified := regexp.MustCompile(`\b([a-z]+)\.([A-Z]\w*)`)
	for page, text := range pages(t) {
		if !strings.HasPrefix(page, "docs/") && page != "README.md" {
			continue
		}
		for _, code := range inlineCode.FindAllString(block.ReplaceAllString(text, ""), -1) {
			for _, m := range qualified.FindAllStringSubmatch(code, -1) {
				if known, ok := names[m[1]]; ok {
					assert.True(t, slices.Contains(known, m[2]), "%s names %s", page, m[0])
				}
			}
		}
	}
}

// Each type that users start from has an example that runs, at the type, a constructor or a method. Those of sqlmq
// need a driver, and run in package sqlmqtest.
func TestStartingTypesHaveExamples(t *testing.T) {
	for dir, types := range map[string][]string{
		"":           {"Client", "Message"},
		"admin":      {"Client"},
		"consumer":   {"Push", "Ordered", "Pop", "Streams", "Simple", "LitePull", "Pull", "Combined"},
		"producer":   {"Producer"},
		"rebalance":  {"Strategy"},
		"selector":   {"Expr", "QueueSelector"},
		"testbroker": {"Cluster"},
		"txn":        {"Producer"},
	} {
		runs := map[string]bool{}
		for _, typ := range documentation(t, dir).Types {
			examples := slices.Clone(typ.Examples)
			for _, f := range slices.Concat(typ.Funcs, typ.Methods) {
				examples = append(examples, f.Examples...)
			}
			runs[typ.Name] = slices.ContainsFunc(examples, func(e *doc.Example) bool { return e.Output != "" })
		}
		for _, name := range types {
			assert.True(t, runs[name], "no example with output for %s in package %q", name, dir)
		}
	}
}
