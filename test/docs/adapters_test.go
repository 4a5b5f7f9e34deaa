package docs

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// internalImport captures the path of an internal package, and its name.
var internalImport = regexp.MustCompile(`"github.com/waitlist-go/waitlist/([\w/]*internal/(\w+))"`)

func TestDocs_ListTheInternalNamesThatAdaptersUse(t *testing.T) {
	if inModuleZip(repo) {
		t.Skip("the adapters are nested modules")
	}
	design, uses := read(t, "docs/design.md"), 0
	for _, file := range glob(t, "contrib/*/*.go") {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		source := read(t, file)
		for _, imported := range internalImport.FindAllStringSubmatch(source, -1) {
			row := regexp.MustCompile("\\| `" + imported[1] + "` \\|.*").FindString(design)
			for _, use := range regexp.MustCompile(`\b`+imported[2]+`\.([A-Z]\w*)`).FindAllStringSubmatch(source, -1) {
				uses++
				assert.Contains(t, row, "`"+use[1]+"`", "%s uses %s, which docs/design.md does not list", file, use[0])
			}
		}
	}
	assert.Greater(t, uses, 20)
}
