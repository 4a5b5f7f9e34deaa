package docs

import (
	"io/fs"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// repoURL matches the beginning of an absolute link into this repository.
const repoURL = `https://github\.com/waitlist-go/waitlist/(?:blob|tree)/main/`

var (
	fencedCode  = regexp.MustCompile("(?s)```.*?```")
	inlineCode  = regexp.MustCompile("`[^`]*`")
	link        = regexp.MustCompile(`(?m)(?:\]\(|^\[[^\]^]+\]: +)([^)\s]+)`)
	repoLink    = regexp.MustCompile(repoURL + `([\w/.-]*\w)#?([\w-]*)`)
	heading     = regexp.MustCompile(`(?m)^#+ (.*)`)
	punctuation = regexp.MustCompile(`[^\pL\pN _-]`)
)

// brokenLinks returns the relative links in Markdown files, and the absolute links into the
// repository from Markdown or Go files, that lead to no file or heading.
func brokenLinks(t *testing.T, fsys fs.FS) (broken []string) {
	pages := map[string]string{}
	require.NoError(t, fs.WalkDir(fsys, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".md" && path.Ext(name) != ".go" {
			return err
		}
		text, err := fs.ReadFile(fsys, name)
		pages[name] = fencedCode.ReplaceAllString(string(text), "")
		return err
	}))
	for name, text := range pages {
		for _, match := range repoLink.FindAllStringSubmatch(text, -1) {
			if !resolves(fsys, pages, match[1], match[2]) {
				broken = append(broken, name+": "+match[1])
			}
		}
		if path.Ext(name) == ".go" {
			continue
		}
		for _, match := range link.FindAllStringSubmatch(inlineCode.ReplaceAllString(text, ""), -1) {
			to, err := url.Parse(match[1])
			require.NoError(t, err, name)
			target := name
			if to.Path != "" {
				target = path.Join(path.Dir(name), to.Path)
			}
			if !to.IsAbs() && !resolves(fsys, pages, target, to.Fragment) {
				broken = append(broken, name+": "+match[1])
			}
		}
	}
	return broken
}

func resolves(fsys fs.FS, pages map[string]string, target, anchor string) bool {
	info, err := fs.Stat(fsys, target)
	if err != nil { // a module zip lacks the directories of nested modules
		_, dirErr := fs.Stat(fsys, path.Dir(target))
		return inModuleZip(fsys) && (dirErr != nil || path.Ext(target) == "")
	}
	if info.IsDir() {
		target = path.Join(target, "README.md")
	}
	if anchor == "" || path.Ext(target) != ".md" {
		return true
	}
	return slices.ContainsFunc(heading.FindAllStringSubmatch(pages[target], -1), func(h []string) bool {
		return anchor == strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-")
	})
}

func TestDocs_RelativeLinksResolve(t *testing.T) {
	assert.Empty(t, brokenLinks(t, repo))
}

// The godoc of an earlier release cannot change, and links to these headings.
func TestDocs_KeepTheHeadingsThatReleasedGodocLinksTo(t *testing.T) {
	for _, link := range []string{"docs/logs.md#fail-over", "docs/logs.md#repair-a-follower", "docs/errors.md#raftwait"} {
		page, anchor, _ := strings.Cut(link, "#")
		assert.True(t, resolves(repo, map[string]string{page: read(t, page)}, page, anchor), link)
	}
}

// Users copy a recipe's folder without its tests, so any other link must be absolute.
func TestDocs_LinksOfARecipesREADMEWorkInACopy(t *testing.T) {
	if inModuleZip(repo) {
		t.Skip("the recipes are in a nested module")
	}
	pages := glob(t, "examples/recipes/*/README.md")
	require.NotEmpty(t, pages)
	for _, page := range pages {
		for _, match := range link.FindAllStringSubmatch(fencedCode.ReplaceAllString(read(t, page), ""), -1) {
			if target := match[1]; !strings.Contains(target, "://") {
				assert.NotRegexp(t, `^\.\./|_test\.go`, target, page)
			}
		}
	}
}

func TestBrokenLinks_WithCRLFAndWithoutNestedModules(t *testing.T) {
	files := fstest.MapFS{
		"README.md": {Data: []byte("[a](docs/a.md#one-two) [b](docs/a.md#three) ![c](docs/c.png) [d](bench/d.md) `f[T](x)`\r\n")},
		"docs/a.md": {Data: []byte("# One, `Two`\r\n[up](../README.md) [here](#one-two)\r\n```sh\r\n# three\r\n```\r\n")},
	}
	want := []string{"README.md: docs/a.md#three", "README.md: docs/c.png"}
	assert.Equal(t, want, brokenLinks(t, files))

	files["examples/go.mod"] = &fstest.MapFile{}
	assert.Equal(t, append(want, "README.md: bench/d.md"), brokenLinks(t, files))

	files["doc.go"] = &fstest.MapFile{Data: []byte("// See https://github.com/waitlist-go/waitlist/blob/main/" + "docs/b.md.")}
	assert.Contains(t, brokenLinks(t, files), "doc.go: docs/b.md")

	files["copy.md"] = files["doc.go"]
	assert.Contains(t, brokenLinks(t, files), "copy.md: docs/b.md")
}
