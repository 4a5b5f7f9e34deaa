package docs

import (
	"fmt"
	"go/ast"
	"go/doc"
	"go/doc/comment"
	"go/parser"
	"go/token"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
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

// A comment that mentions another public name links to it at least once. Names that are also words, such as Add,
// cannot be told from prose.
func TestDocs_PublicNamesAreLinks(t *testing.T) {
	pkg, comments := documentation(t)
	public := map[string]bool{}
	for names := range comments {
		for name := range strings.SplitSeq(names, ",") {
			public[name[strings.LastIndex(name, ".")+1:]] = true
		}
	}
	for what, text := range comments {
		linked, mentioned := map[string]bool{}, map[string]bool{}
		for _, part := range prose(pkg.Parser().Parse(text).Content) {
			switch part := part.(type) {
			case *comment.DocLink:
				linked[part.Name] = true
			case comment.Plain:
				for _, name := range compound.FindAllString(string(part), -1) {
					mentioned[name] = public[name]
				}
			}
		}
		for name, isPublic := range mentioned {
			assert.True(t, !isPublic || linked[name] || strings.Contains(what, name), "%s mentions %s without a link", what, name)
		}
	}
}

var compound = regexp.MustCompile(`\b[A-Z][a-z]+[A-Z]\w*\b`)

// prose returns the text of a comment, without its headings and blocks of code.
func prose(blocks []comment.Block) (text []comment.Text) {
	for _, block := range blocks {
		switch block := block.(type) {
		case *comment.Paragraph:
			text = append(text, block.Text...)
		case *comment.List:
			for _, item := range block.Items {
				text = append(text, prose(item.Content)...)
			}
		}
	}
	return text
}

func TestDocs_EveryMethodOfAListIsInAnExample(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "", read(t, "example_test.go"), 0)
	require.NoError(t, err)
	called := map[string]bool{}
	for _, d := range file.Decls {
		if f, ok := d.(*ast.FuncDecl); ok && strings.HasPrefix(f.Name.Name, "Example") {
			list := "WaitingList"
			if strings.HasPrefix(f.Name.Name, "ExampleWatermarkList") {
				list = "WatermarkList"
			}
			ast.Inspect(f, func(n ast.Node) bool {
				if s, ok := n.(*ast.SelectorExpr); ok && fmt.Sprint(s.X) != "waitlist" {
					called[list+"."+s.Sel.Name] = true
				}
				return true
			})
		}
	}
	for _, list := range []reflect.Type{reflect.TypeFor[*waitlist.WaitingList[int]](), reflect.TypeFor[*waitlist.WatermarkList[int]]()} {
		name := strings.TrimSuffix(list.Elem().Name(), "[int]")
		for i := range list.NumMethod() {
			if method := list.Method(i).Name; method != "CheckInvariants" && method != "Poison" { // of the tag waitlistproof
				assert.True(t, called[name+"."+method], "no Example calls %s.%s", name, method)
			}
		}
	}
}
