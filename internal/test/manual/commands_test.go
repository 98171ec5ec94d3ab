package manual

import (
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// formerName matches a command of cmd/ps under the program's former name.
var formerName = regexp.MustCompile(`(^|[^\w./-])ps (up|run|serve|broker|submit|nodes|jobs|status|web|explain|rules|fields|stop|resume|restore|delete|doctor|lookup|` +
	`drain|rebalance|model|decisions|data|predict|play|health|keys|tune|landscape|curvature|simulate|faults|bench|worker|checkpoint|completion)\b`)

// Pages and source files call the program tributary, because in a shell `ps` is the system's list of processes.
func TestCommandName(t *testing.T) {
	texts := pages(t)
	err := filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (slices.Contains([]string{"testdata", "tests", "runs", "bin"}, d.Name()) || strings.HasPrefix(d.Name(), ".") && path != ".."):
			return filepath.SkipDir
		case slices.Contains([]string{".go", ".py", ".yaml", ".js", ".html"}, filepath.Ext(path)) && !strings.HasSuffix(path, "_test.go"):
			texts[path] = read(t, path)
		}
		return nil
	})
	if err != nil || texts[filepath.Join("..", "cmd", "ps", "main.go")] == "" {
		t.Fatalf("the source files were not found: %v", err)
	}
	for name, text := range texts {
		for i, line := range strings.Split(text, "\n") {
			if strings.Contains(line, "ps ") && formerName.MatchString(line) {
				t.Errorf("%s:%d: write: %s", name, i+1, formerName.ReplaceAllString(line, "${1}tributary $2"))
			}
		}
	}
}
