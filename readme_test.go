package waitlist_test

import (
	"flag"
	"go/ast"
	"go/doc"
	"go/doc/comment"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var update = flag.Bool("update", false, "copy the examples into the documents that show them")

var shownBlock = regexp.MustCompile("(?s)<!-- (\\w+) -->\n```go\n(.*?)```")

// Each code block of the README and the recipes is the body of the example that it names, or a declaration that
// examples use. No block is without a name, and no example is shown twice or not at all.
func TestDocs_ShowExamplesThatRun(t *testing.T) {
	bodies := exampleBodies(t)
	shown := map[string]string{}
	for _, name := range []string{"README.md", "docs/recipes.md"} {
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		assert.NotRegexp(t, `(?m)^[A-Z]{4,}$`, string(text), "%s: a placeholder has been left", name)
		blocks := 0
		updated := shownBlock.ReplaceAllStringFunc(string(text), func(found string) string {
			example := shownBlock.FindStringSubmatch(found)[1]
			body, ok := bodies[example]
			assert.True(t, ok, "%s shows %s, which does not exist", name, example)
			assert.Empty(t, shown[example], "%s is shown twice", example)
			shown[example] = name
			blocks++
			return "<!-- " + example + " -->\n```go\n" + body + "```"
		})
		assert.Equal(t, strings.Count(string(text), "```go"), blocks, "%s: every block names its own example", name)
		if *update {
			require.NoError(t, os.WriteFile(name, []byte(updated), 0o644))
		} else {
			assert.Equal(t, updated, string(text), "run: go test -run Docs . -update")
		}
	}
	for name := range bodies {
		assert.True(t, shown[name] != "" || !strings.HasPrefix(name, "Example"), "no document shows %s", name)
	}
	readme, err := os.ReadFile("README.md")
	require.NoError(t, err)
	assert.LessOrEqual(t, strings.Count(string(readme), "\n"), 250, "the README is to be read in one go")
}

var (
	shownFigures    = regexp.MustCompile("(?s)<!-- In short -->\n.*?<!-- end -->")
	measuredFigures = regexp.MustCompile("(?s)\n## In short\n\n(.*?)\n\n## ")
)

// The figures of the README are those of the last measurement.
func TestDocs_ShowTheFiguresThatWereMeasured(t *testing.T) {
	results, err := os.ReadFile("bench/RESULTS.md")
	require.NoError(t, err)
	figures := measuredFigures.FindStringSubmatch(string(results))
	require.NotNil(t, figures)
	readme, err := os.ReadFile("README.md")
	require.NoError(t, err)
	require.Regexp(t, shownFigures, string(readme))
	updated := shownFigures.ReplaceAllLiteralString(string(readme), "<!-- In short -->\n"+figures[1]+"\n<!-- end -->")
	if *update {
		require.NoError(t, os.WriteFile("README.md", []byte(updated), 0o644))
		return
	}
	assert.Equal(t, updated, string(readme), "run: go test -run Docs . -update")
}

// exampleBodies returns the bodies of the examples by name, and whole the other functions and types.
func exampleBodies(t *testing.T) map[string]string {
	names, err := filepath.Glob("*_test.go")
	require.NoError(t, err)
	bodies := map[string]string{}
	for _, name := range names {
		source, err := os.ReadFile(name)
		require.NoError(t, err)
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, name, source, parser.ParseComments)
		require.NoError(t, err)
		between := func(from, to token.Pos) string {
			return string(source[files.Position(from).Offset:files.Position(to).Offset])
		}
		for _, d := range file.Decls {
			switch d := d.(type) {
			case *ast.FuncDecl:
				if strings.HasPrefix(d.Name.Name, "Example") {
					bodies[d.Name.Name] = dedent(between(d.Body.Lbrace+1, d.Body.Rbrace))
				} else if d.Doc != nil {
					bodies[d.Name.Name] = between(d.Doc.Pos(), d.End()) + "\n"
				}
			case *ast.GenDecl:
				if of, ok := d.Specs[0].(*ast.TypeSpec); ok && d.Doc != nil {
					bodies[of.Name.Name] = between(d.Doc.Pos(), d.End()) + "\n"
				}
			}
		}
	}
	return bodies
}

// Each code block of an adapter's README, and of the page for operators, is part of an example of an adapter or of
// package debug.
func TestDocs_AdaptersShowExamplesThatRun(t *testing.T) {
	contents := func(pattern string) (all []string) {
		names, err := filepath.Glob(pattern)
		require.NoError(t, err)
		for _, name := range names {
			text, err := os.ReadFile(name)
			require.NoError(t, err)
			all = append(all, string(text))
		}
		return all
	}
	examples := strings.Join(append(contents("contrib/*/example_test.go"), contents("debug/example_test.go")...), "\n")
	examples = strings.ReplaceAll(examples, "\n\t", "\n")
	for _, page := range append(contents("contrib/*/README.md"), contents("docs/operating.md")...) {
		blocks := codeBlock.FindAllStringSubmatch(page, -1)
		require.NotEmpty(t, blocks, page)
		for _, block := range blocks {
			require.Contains(t, examples, block[1])
		}
	}
}

var codeBlock = regexp.MustCompile("(?s)```go\n(.*?)```")

// dedent takes one level of indentation off.
func dedent(body string) string {
	lines := strings.Split(strings.Trim(body, "\n"), "\n")
	for i, line := range lines {
		lines[i] = strings.TrimPrefix(line, "\t")
	}
	return strings.TrimRight(strings.Join(lines, "\n"), "\n") + "\n"
}

// documentation returns the package as its users read it, and each of its comments by what it is about.
func documentation(t *testing.T) (pkg *doc.Package, comments map[string]string) {
	files := token.NewFileSet()
	names, err := filepath.Glob("*.go")
	require.NoError(t, err)
	var parsed []*ast.File
	for _, name := range names {
		if !strings.HasSuffix(name, "_test.go") {
			file, err := parser.ParseFile(files, name, nil, parser.ParseComments)
			require.NoError(t, err)
			parsed = append(parsed, file)
		}
	}
	pkg, err = doc.NewFromFiles(files, parsed, "github.com/waitlist-go/waitlist")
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
func TestDocs_LinksResolve(t *testing.T) {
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

// Whoever sees an error finds it in the README's table, or right below.
func TestDocs_TellWhatEachErrorSays(t *testing.T) {
	readme, err := os.ReadFile("README.md")
	require.NoError(t, err)
	_, section, found := strings.Cut(string(readme), "## Which error says what")
	require.True(t, found)
	section, _, _ = strings.Cut(section, "\n## ")
	source, err := os.ReadFile("errors.go")
	require.NoError(t, err)
	names := regexp.MustCompile(`(?m)^\t(Err\w+)\b.* = `).FindAllStringSubmatch(string(source), -1)
	require.Len(t, names, 16)
	for _, name := range names {
		assert.Contains(t, section, "`"+name[1]+"`")
	}
}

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
