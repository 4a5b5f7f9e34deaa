package docs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// layers are those of the root package, lowest first.
var layers = []string{"values", "engine", "lists"}

// documentedLayers returns the layer of each file, from the table in docs/design.md.
func documentedLayers(t *testing.T) map[string]int {
	layerOf, layer := map[string]int{}, -1
	for _, row := range regexp.MustCompile("(?m)^\\| (\\w*) ?\\| (`\\w+\\.go`.*?) \\|").FindAllStringSubmatch(read(t, "docs/design.md"), -1) {
		if row[1] != "" {
			layer = slices.Index(layers, row[1])
		}
		for file := range strings.SplitSeq(row[2], ", ") {
			layerOf[strings.Trim(file, "`")] = layer
		}
	}
	return layerOf
}

func TestDocs_NoFileUsesAHigherLayer(t *testing.T) {
	layerOf, files := documentedLayers(t), token.NewFileSet()
	var parsed []*ast.File
	for _, name := range glob(t, "*.go") {
		if !strings.HasSuffix(name, "_test.go") {
			require.Contains(t, layerOf, name, "docs/design.md gives it no layer")
			file, err := parser.ParseFile(files, name, read(t, name), parser.SkipObjectResolution)
			require.NoError(t, err)
			parsed = append(parsed, file)
		}
	}

	// Without an importer the other packages stay unresolved, which is quick, and leaves the uses within this one.
	info, config := types.Info{Uses: map[*ast.Ident]types.Object{}}, types.Config{Error: func(error) {}}
	_, _ = config.Check("waitlist", files, parsed, &info)
	downward := 0
	for use, object := range info.Uses {
		from, to := files.Position(use.Pos()), files.Position(object.Pos())
		assert.GreaterOrEqual(t, layerOf[from.Filename], layerOf[to.Filename], "%s uses %s of %s", from, use.Name, to.Filename)
		if to.IsValid() && layerOf[from.Filename] > layerOf[to.Filename] {
			downward++
		}
	}
	assert.Greater(t, downward, 500)
}
