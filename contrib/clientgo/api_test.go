package rocketmq_test

import (
	"bytes"
	"flag"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var updateAPI = flag.Bool("update-api", false, "write the lists of absent and added names in testdata anew")

const officialPath = "github.com/apache/rocketmq-client-go/v2"

// releaseUser is a module that requires release 2.1.2, and has its checksum.
const releaseUser = "../../interop/switching"

var publicPackages = []string{"", "/admin", "/consumer", "/errors", "/hooks", "/primitive", "/producer", "/rlog"}

// TestAPI checks that the exported API is that of release 2.1.2 but for the committed lists,
// and that it has every name that the surveyed programs use.
func TestAPI(t *testing.T) {
	require.Equal(t, "v2.1.2", goList(t, releaseUser, "-m", "-f", "{{.Version}}{{with .Replace}} replaced{{end}}", officialPath))
	release, ours := loadAPI(t, releaseUser, publicPackages), loadAPI(t, ".", publicPackages)
	checkList(t, "absent.txt", "What release 2.1.2 exports and this module does not, or not in this form.", release.without(ours))
	checkList(t, "added.txt", "What this module exports and release 2.1.2 does not, or not in this form.", ours.without(release))

	survey := readList(t, "survey.txt")
	require.Len(t, survey, 224)
	byConstructor := strings.NewReplacer("admin.admin.", "admin.NewAdmin().", "producer.defaultProducer.", "producer.NewDefaultProducer().")
	for _, name := range survey {
		name = byConstructor.Replace(name)
		assert.NotEmpty(t, ours[name]+ours["primitive."+name]+ours["rocketmq."+name], "%s of the survey is absent", name)
	}
}

// TestAPIOfEarlierReleases checks the module, built with the tag of a release, against that release.
func TestAPIOfEarlierReleases(t *testing.T) {
	absent := readList(t, "absent.txt")
	releasesByLine := map[string][]string{}
	for version, lacks := range map[string][]string{"v2.0.0": {"/admin", "/errors", "/hooks"}, "v2.1.0": {"/errors", "/hooks"}, "v2.1.1": {"/hooks"}} {
		user := t.TempDir()
		for _, name := range []string{"go.mod", "go.sum"} {
			text, err := os.ReadFile(filepath.Join(releaseUser, name))
			require.NoError(t, err)
			text = bytes.Replace(text, []byte("require "+officialPath+" v2.1.2"), []byte("require "+officialPath+" "+version), 1)
			require.NoError(t, os.WriteFile(filepath.Join(user, name), text, 0o644))
		}
		packages := slices.DeleteFunc(slices.Clone(publicPackages), func(p string) bool { return slices.Contains(lacks, p) })
		release := loadAPI(t, user, packages, "-mod=mod")
		require.Equal(t, version, goList(t, user, "-m", "-f", "{{.Version}}", officialPath))
		for _, line := range release.without(loadAPI(t, ".", packages, "-tags", "rocketmq_"+version)) {
			if !slices.Contains(absent, line) {
				releasesByLine[line] = append(releasesByLine[line], version)
			}
		}
	}
	var lines []string
	for _, line := range slices.Sorted(maps.Keys(releasesByLine)) {
		lines = append(lines, fmt.Sprint(line, " ", slices.Sorted(slices.Values(releasesByLine[line]))))
	}
	checkList(t, "absent-earlier.txt", "What else earlier releases export and this module, with their tag, does not, or not in this form.", lines)
}

func readList(t *testing.T, name string) (lines []string) {
	text, err := os.ReadFile(filepath.Join("testdata", name))
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			lines = append(lines, line)
		}
	}
	return lines
}

func checkList(t *testing.T, name, title string, found []string) {
	if *updateAPI {
		head := []string{"# " + title, `# "go test -run TestAPI -update-api ." writes this file. "hidden" is a type that a program cannot name.`}
		require.NoError(t, os.WriteFile(filepath.Join("testdata", name), []byte(strings.Join(append(head, found...), "\n")+"\n"), 0o644))
	}
	assert.Equal(t, strings.Join(readList(t, name), "\n"), strings.Join(found, "\n"), "testdata/%s; if that is intended, run with -update-api", name)
}

func goList(t *testing.T, dir string, args ...string) string {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "go", append([]string{"list"}, args...)...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%s", &stderr)
	return strings.TrimSpace(string(out))
}

// An exportedAPI maps qualified names to their declarations.
type exportedAPI map[string]string

func (a exportedAPI) without(b exportedAPI) (lines []string) {
	for _, name := range slices.Sorted(maps.Keys(a)) {
		if a[name] != b[name] {
			lines = append(lines, name+" "+a[name])
		}
	}
	return lines
}

// loadAPI reads the compiler's export data of the public packages, as the module in dir resolves them.
func loadAPI(t *testing.T, dir string, packages []string, flags ...string) exportedAPI {
	args := append(flags, "-export", "-f", "{{.ImportPath}} {{.Export}}")
	for _, p := range packages {
		args = append(args, officialPath+p)
	}
	files := map[string]string{}
	for line := range strings.Lines(goList(t, dir, args...)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		files[path] = file
	}
	imports := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(files[path]) })
	d := describer{api: exportedAPI{}, public: map[*types.Named]string{}}
	var objects []types.Object
	for _, p := range packages {
		pkg, err := imports.Import(officialPath + p)
		require.NoError(t, err)
		for _, name := range pkg.Scope().Names() {
			if o := pkg.Scope().Lookup(name); o.Exported() {
				objects = append(objects, o)
			}
		}
	}
	for _, o := range objects {
		if name, ok := o.(*types.TypeName); ok {
			if named, ok := types.Unalias(o.Type()).(*types.Named); ok && (!name.IsAlias() || d.public[named] == "") {
				d.public[named] = qualified(o)
			}
		}
	}
	for _, o := range objects {
		d.object(o)
	}
	return d.api
}

func qualified(o types.Object) string { return o.Pkg().Name() + "." + o.Name() }

// A describer writes declarations without what a program cannot depend on: the names of
// parameters and of unexported types, and the package in which an alias has its type.
type describer struct {
	api    exportedAPI
	public map[*types.Named]string // how programs call these types
}

func (d describer) object(o types.Object) {
	name := qualified(o)
	switch o := o.(type) {
	case *types.Const:
		d.api[name] = "const " + d.text(o.Type()) + " = " + o.Val().ExactString()
	case *types.Var:
		d.api[name] = "var " + d.text(o.Type())
	case *types.TypeName:
		d.api[name] = "type " + d.text(o.Type().Underlying())
		d.members(name, o.Type())
	case *types.Func:
		d.api[name] = d.text(o.Type())
		if results := o.Signature().Results(); results.Len() > 0 && strings.TrimPrefix(d.text(results.At(0).Type()), "*") == "hidden" {
			d.members(name+"()", results.At(0).Type())
		}
	}
}

// members adds the exported methods and fields of a type, also the promoted ones.
func (d describer) members(owner string, typ types.Type) {
	typ = pointee(typ)
	ofValue := types.NewMethodSet(typ)
	for _, set := range []*types.MethodSet{types.NewMethodSet(types.NewPointer(typ)), ofValue} {
		for m := range set.Methods() {
			if m.Obj().Exported() {
				kind := "pointer method "
				if set == ofValue {
					kind = "method "
				}
				d.api[owner+"."+m.Obj().Name()] = kind + d.text(m.Type())
			}
		}
	}
	for level, seen := []types.Type{typ}, map[types.Type]bool{}; len(level) > 0; level = level[1:] {
		s, ok := level[0].Underlying().(*types.Struct)
		if !ok || seen[s] {
			continue
		}
		seen[s] = true
		for f := range s.Fields() {
			if name := owner + "." + f.Name(); f.Exported() && d.api[name] == "" {
				d.api[name] = "field " + d.text(f.Type())
			}
			if f.Embedded() {
				level = append(level, pointee(f.Type()))
			}
		}
	}
}

func pointee(typ types.Type) types.Type {
	if p, ok := types.Unalias(typ).(*types.Pointer); ok {
		return p.Elem()
	}
	return typ
}

func (d describer) text(typ types.Type) string {
	switch typ := types.Unalias(typ).(type) {
	case *types.Named:
		switch o := typ.Obj(); {
		case d.public[typ] != "":
			return d.public[typ]
		case o.Pkg() == nil:
			return o.Name()
		case !strings.HasPrefix(o.Pkg().Path(), officialPath):
			return o.Pkg().Path() + "." + o.Name()
		}
		if f, ok := typ.Underlying().(*types.Signature); ok { // a program can pass a literal
			return d.text(f)
		}
		return "hidden"
	case *types.Basic:
		return types.Typ[typ.Kind()].Name()
	case *types.Pointer:
		return "*" + d.text(typ.Elem())
	case *types.Slice:
		return "[]" + d.text(typ.Elem())
	case *types.Map:
		return "map[" + d.text(typ.Key()) + "]" + d.text(typ.Elem())
	case *types.Signature:
		in, out := d.texts(typ.Params()), d.texts(typ.Results())
		if typ.Variadic() {
			in[len(in)-1] = "..." + in[len(in)-1][len("[]"):]
		}
		return strings.TrimSuffix(fmt.Sprintf("func(%s) (%s)", strings.Join(in, ", "), strings.Join(out, ", ")), " ()")
	case *types.Interface:
		var names []string
		for m := range typ.Methods() {
			names = append(names, m.Name())
		}
		return "interface{" + strings.Join(names, ", ") + "}"
	case *types.Struct:
		var names []string // their order matters to literals without keys, which need all fields exported
		for f := range typ.Fields() {
			if !f.Exported() {
				return "struct"
			}
			names = append(names, f.Name())
		}
		return "struct{" + strings.Join(names, ", ") + "}"
	default:
		return typ.String()
	}
}

func (d describer) texts(tuple *types.Tuple) (all []string) {
	for v := range tuple.Variables() {
		all = append(all, d.text(v.Type()))
	}
	return all
}
