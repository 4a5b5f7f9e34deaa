package docs

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

var (
	testCommand  = regexp.MustCompile("go (?:-C (\\S+) )?test ([^`#]*)")
	patternFlag  = regexp.MustCompile(`-(run|bench) '?([^'\s/]+)`) // without the part for subtests
	selectedWith = map[string]*regexp.Regexp{
		"run":   regexp.MustCompile(`(?m)^func (Test\w+)\(t `),
		"bench": regexp.MustCompile(`(?m)^func (Benchmark\w+)`),
	}
)

// A selection is a -run or -bench flag in a documented command.
type selection struct {
	flag    string
	pattern *regexp.Regexp
	files   []string // the test files of the command's packages
}

// selections parses the commands in a line. They must be meant for the root of the repository.
func selections(t *testing.T, line string) (found []selection) {
	for _, command := range testCommand.FindAllStringSubmatch(line, -1) {
		dir, args := command[1], command[2]
		var packages []string
		for arg := range strings.FieldsSeq(args) {
			if strings.HasPrefix(arg, "./") {
				packages = append(packages, arg)
			}
		}
		if packages == nil {
			packages = []string{"."}
		}
		var files []string
		for _, pkg := range packages {
			files = append(files, glob(t, path.Join(dir, pkg, "*_test.go"))...)
		}
		for _, match := range patternFlag.FindAllStringSubmatch(args, -1) {
			if flag, pattern := match[1], match[2]; pattern != "^$" {
				found = append(found, selection{flag, regexp.MustCompile(pattern), files})
			}
		}
	}
	return found
}

// candidates returns the names of the functions in the files to which the flag applies.
func (s selection) candidates(t *testing.T, files ...string) (names []string) {
	for _, file := range files {
		for _, match := range selectedWith[s.flag].FindAllStringSubmatch(read(t, file), -1) {
			names = append(names, match[1])
		}
	}
	return names
}

// A pattern that selects nothing makes "go test" pass. Each pattern must select some test, and all
// the tests in the files to which its line links.
func TestDocs_PatternsInCommandsSelectTheirTests(t *testing.T) {
	if inModuleZip(repo) {
		t.Skip("some commands are for nested modules")
	}
	checked := 0
	for _, page := range glob(t, "*.md", "*/*.md", "*/*/*.md", "test/*/doc.go") {
		for line := range strings.Lines(read(t, page)) {
			for _, s := range selections(t, line) {
				checked++
				selectsSome := slices.ContainsFunc(s.candidates(t, s.files...), s.pattern.MatchString)
				assert.True(t, selectsSome, "%s: -%s %s selects nothing", page, s.flag, s.pattern)
				for _, name := range s.candidates(t, linkedTestFiles(page, line)...) {
					assert.Regexp(t, s.pattern, name, "%s: the command leaves out a linked test", page)
				}
			}
		}
	}
	assert.Positive(t, checked, "no command was recognized")
}

func linkedTestFiles(page, line string) (files []string) {
	for _, match := range link.FindAllStringSubmatch(line, -1) {
		if target := match[1]; strings.HasSuffix(target, "_test.go") {
			files = append(files, path.Join(path.Dir(page), target))
		}
	}
	return files
}
