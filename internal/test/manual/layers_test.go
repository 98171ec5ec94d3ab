package manual

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// part is a group of packages, and the parts that they may import besides their own.
type part struct {
	name    string
	folders string // Each folder includes those below it, unless a part lists one of these.
	imports string
}

// libraries names the parts that all programs and tests may import.
const libraries = "ground rules system workloads jobs tools"

// parts is the table of dependency rules. The system and the workloads do not import each other.
var parts = []part{
	{"ground", "layout measure internal/base", ""},
	{"rules", "optim fedopt internal/core/aggregate internal/core/mask internal/core/privacy", "ground"},
	{"system", "comm checkpoint shard cluster/authority cluster/gossip internal/core internal/server", "ground rules"},
	{"workloads", "tape objective world internal/builtin internal/research", "ground rules"},
	{"jobs", "job client worker cluster/admin internal/client internal/server/cluster", "ground rules system workloads"},
	{"tools", "sim internal/sim internal/builtin/curves", "ground rules system workloads jobs"},
	{"local", "cmd/internal/local", libraries},
	{"bridge", "cmd/internal/bridge", libraries + " local"},
	{"frontend", "cmd/internal/frontend", libraries + " local bridge"},
	{"launcher", "cmd/internal/launcher", libraries + " local bridge frontend"},
	{"commands", "cmd/internal/commands", libraries + " local bridge frontend launcher"},
	{"programs", "cmd/ps cmd/worker examples", libraries + " local bridge frontend launcher commands"},
	{"tests", "internal/test internal/tools internal/base/vec/gen", libraries},
}

// exceptions maps a package to the one import that it is allowed in spite of the table.
var exceptions = map[string]string{"fedopt": "internal/core/round"}

// partOf returns the part that lists the package's folder or its nearest parent, or nil.
func partOf(pkg string) *part {
	for ; pkg != "."; pkg = path.Dir(pkg) {
		if i := slices.IndexFunc(parts, func(p part) bool { return slices.Contains(strings.Fields(p.folders), pkg) }); i >= 0 {
			return &parts[i]
		}
	}
	return nil
}

// TestLayers checks the imports of every source file, for all platforms. It reads the files itself, so the test cache
// notices when one changes.
func TestLayers(t *testing.T) {
	root, checked := os.DirFS(".."), 0
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && name != "." && (d.Name()[0] == '.' || name == "bin" || name == "runs" || name == "python"):
			return fs.SkipDir
		case !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		source, err := fs.ReadFile(root, name)
		if err != nil {
			return err
		}
		f, err := parser.ParseFile(token.NewFileSet(), name, source, parser.ImportsOnly)
		if err != nil {
			return err
		}
		from := partOf(path.Dir(name))
		if from == nil {
			t.Errorf("%s is in no part: add its folder to the table", name)
			return nil
		}
		for _, im := range f.Imports {
			imported, _ := strconv.Unquote(im.Path.Value)
			pkg, ours := strings.CutPrefix(imported, "tributary/")
			to := partOf(pkg)
			if !ours || to == nil || exceptions[path.Dir(name)] == pkg {
				continue
			}
			if checked++; to != from && !slices.Contains(strings.Fields(from.imports), to.name) {
				t.Errorf("%s (%s) imports %s (%s)", name, from.name, pkg, to.name)
			}
		}
		return nil
	})
	if err != nil || checked == 0 {
		t.Fatalf("checked %d imports: %v", checked, err)
	}
}
