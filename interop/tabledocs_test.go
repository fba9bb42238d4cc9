package interop

import (
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A declaration is an exported name of the SDK, or one of its packages.
type declaration struct {
	comment string // on one line, without the brackets of links
	fn      *ast.FuncDecl
}

// declarations returns those of some packages, by names such as "producer.Producer.Send".
func declarations(t *testing.T, packages ...string) map[string]declaration {
	all := map[string]declaration{}
	add := func(name, comment string, fn *ast.FuncDecl) {
		all[name] = declaration{strings.Join(strings.Fields(strings.NewReplacer("[", "", "]", "").Replace(comment)), " "), fn}
	}
	for _, name := range packages {
		sources, err := filepath.Glob(filepath.Join("..", name, "*.go"))
		require.NoError(t, err)
		var files []*ast.File
		set := token.NewFileSet()
		for _, source := range sources {
			if !strings.HasSuffix(source, "_test.go") {
				f, err := parser.ParseFile(set, source, nil, parser.ParseComments)
				require.NoError(t, err)
				files = append(files, f)
			}
		}
		p, err := doc.NewFromFiles(set, files, name)
		require.NoError(t, err)
		add(name, p.Doc, nil)
		funcs := p.Funcs
		for _, typ := range p.Types {
			add(name+"."+typ.Name, typ.Doc, nil)
			funcs = append(funcs, typ.Funcs...)
			for _, m := range typ.Methods {
				add(name+"."+typ.Name+"."+m.Name, m.Doc, m.Decl)
			}
		}
		for _, f := range funcs {
			add(name+"."+f.Name, f.Doc, f.Decl)
		}
	}
	return all
}

// A user must learn from the API's comments that a promise does not hold on a path.
func TestExemptionsAreDocumented(t *testing.T) {
	api := declarations(t, "producer", "txn", "consumer", "admin", "grpcmq")
	for _, half := range halves {
		for _, p := range half.promises {
			for _, e := range p.except {
				assert.NotEmpty(t, e.says, p.text)
				assert.True(t, strings.Contains(api[e.comment].comment, e.says), "%s: the comment of %s does not say %q", p.text, e.comment, e.says)
				assert.Subset(t, half.paths, e.paths, p.text)
			}
		}
	}
	for _, f := range features {
		assert.True(t, strings.Contains(api[f.limit.comment].comment, f.limit.says), "%s: the comment of %s does not say %q", f.row, f.limit.comment, f.limit.says)
	}
}

// notPaths look like entries of paths. The values say why they need no column.
var notPaths = map[string]string{
	"producer.Producer.SendValue":                   "encodes a body and calls Send",
	"txn.Producer.SendValue":                        "encodes a body and calls Send",
	"txn.ListenerProducer.SendMessageInTransaction": "calls Send",
	"txn.Producer.Begin":                            "the first half of Send",
	"producer.Producer.Request":                     "a Send that waits for a reply; it has a row among the features",
	"consumer.NewPull":                              "has no group, cache or background work; it has a row among the features",
	"consumer.ByKeyFunc":                            "ByKey with another key",
	"consumer.FromQueues":                           "a LitePull without a group; it has a row among the features",
	"consumer.WithManualCommit":                     "likewise",
	"consumer.OnNameLost":                           "a setting",
	"consumer.WithInvisible":                        "a setting",
	"consumer.WithPollSize":                         "a setting",
	"consumer.Batch":                                "a setting",
	"consumer.BatchWait":                            "a setting; batchwait_test.go tries it with each kind of consumer that takes it",
	"consumer.Concurrency":                          "a setting",
	"consumer.PerKey":                               "a setting; the model plays it with each kind of consumer that takes it",
	"consumer.PerKeyFunc":                           "likewise",
	"consumer.Overflow":                             "likewise",
	"consumer.Rate":                                 "a setting",
	"consumer.Span":                                 "a setting",
}

// opensPath reports whether a function may be a way to send or a kind of consumer: a method that takes
// messages, a constructor of a consumer, or an option that only one constructor or a subscription takes.
func opensPath(name string, fn *ast.FuncDecl) bool {
	has := func(fields *ast.FieldList, typeNames ...string) bool {
		return fields != nil && slices.ContainsFunc(fields.List, func(f *ast.Field) bool { return slices.Contains(typeNames, types.ExprString(f.Type)) })
	}
	if !strings.HasPrefix(name, "consumer.") {
		return fn.Recv != nil && has(fn.Type.Params, "*rocketmq.Message", "[]*rocketmq.Message", "...*rocketmq.Message")
	}
	return strings.HasPrefix(name, "consumer.New") ||
		has(fn.Type.Results, "PushOption", "OrderedOption", "PopOption", "StreamsOption", "LitePullOption", "SimpleOption", "SubscribeOption")
}

// A new way to send or kind of consumer must get a column, and with it a cell for each promise.
func TestEveryPathHasAColumn(t *testing.T) {
	api := declarations(t, "producer", "txn", "consumer")
	var entries []string
	for _, on := range slices.Concat(sendPaths, consumePaths) {
		entries = append(entries, on.entries...)
	}
	for name, d := range api {
		if d.fn != nil && opensPath(name, d.fn) {
			assert.True(t, slices.Contains(entries, name) || notPaths[name] != "", "add %s to sendPaths, consumePaths or notPaths", name)
		}
	}
	for name := range notPaths {
		entries = append(entries, name)
	}
	for _, name := range entries {
		assert.NotNil(t, api[name].fn, "there is no function %s", name)
	}
}

func TestMatrixIsCurrent(t *testing.T) {
	const file = "MATRIX.md"
	page, err := os.ReadFile(file)
	require.NoError(t, err)
	for _, half := range halves {
		want := markdown(half.promises, half.paths)
		assert.True(t, strings.Contains(strings.ReplaceAll(string(page), "\r\n", "\n"), want), "%s lacks this:\n%s", file, want)
	}
}
