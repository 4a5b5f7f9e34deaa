package docs

import (
	"go/ast"
	"go/doc"
	"go/doc/comment"
	"go/parser"
	"go/token"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// documentation returns the package as its users read it, and each of its comments by what it is about.
func documentation(t *testing.T) (pkg *doc.Package, comments map[string]string) {
	files := token.NewFileSet()
	var parsed []*ast.File
	for _, name := range glob(t, "*.go") {
		if !strings.HasSuffix(name, "_test.go") {
			file, err := parser.ParseFile(files, name, read(t, name), parser.ParseComments|parser.SkipObjectResolution)
			require.NoError(t, err)
			parsed = append(parsed, file)
		}
	}
	pkg, err := doc.NewFromFiles(files, parsed, "github.com/waitlist-go/waitlist")
	require.NoError(t, err)
	comments = map[string]string{"package": pkg.Doc}
	values, functions := slices.Concat(pkg.Consts, pkg.Vars), slices.Clone(pkg.Funcs)
	for _, of := range pkg.Types {
		comments[of.Name] = of.Doc
		values = slices.Concat(values, of.Consts, of.Vars)
		functions = slices.Concat(functions, of.Funcs, of.Methods)
	}
	for _, v := range values {
		comments[strings.Join(v.Names, ",")] = v.Doc
	}
	for _, f := range functions {
		comments[f.Recv+"."+f.Name] = f.Doc
		assert.Zero(t, f.Level, "%s.%s is promoted from a type that nobody sees", f.Recv, f.Name)
	}
	return pkg, comments
}

func TestDocs_OverviewOpensWithATestedExample(t *testing.T) {
	pkg, _ := documentation(t)
	code, isCode := pkg.Parser().Parse(pkg.Doc).Content[1].(*comment.Code)
	require.True(t, isCode)
	assert.Contains(t, declarations(t, "example_test.go")["ExampleNew"], code.Text)
}

// Every name in brackets in the documentation is a link that leads somewhere.
func TestDocs_GodocLinksResolve(t *testing.T) {
	pkg, comments := documentation(t)
	for _, of := range pkg.Types { // fields have comments of their own
		ast.Inspect(of.Decl, func(n ast.Node) bool {
			if field, ok := n.(*ast.Field); ok && len(field.Names) > 0 {
				comments[of.Name+"."+field.Names[0].Name] = field.Doc.Text() + field.Comment.Text()
			}
			return true
		})
	}
	links := 0
	for what, text := range comments {
		for _, lost := range bracketed.FindAllString(string(pkg.Text(text)), -1) {
			assert.Fail(t, "a link that leads nowhere", "%s: %s", what, lost)
		}
		links += len(bracketed.FindAllString(text, -1))
	}
	assert.Greater(t, links, 100)
}

var bracketed = regexp.MustCompile(`\[([a-z]+\.)?[A-Z]\w{2,}(\.[A-Z]\w*)?\]`)
