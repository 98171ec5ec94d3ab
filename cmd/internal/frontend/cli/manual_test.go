package cli

import (
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"
)

func TestLocatePages(t *testing.T) {
	root := t.TempDir()
	if err := os.CopyFS(root, fstest.MapFS{"docs/cluster.md": {}}); err != nil {
		t.Fatal(err)
	}
	page := filepath.Join(root, "docs", "cluster.md")
	for text, want := range map[string]string{
		"see docs/cluster.md.":           "see " + page + ".",
		"(docs/cluster.md#containers)":   "(" + page + "#containers)",
		"see docs/data.md":               "see docs/data.md",
		"cannot read my/docs/cluster.md": "cannot read my/docs/cluster.md",
	} {
		if got := locatePages(text, root); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
	t.Chdir(root)
	if got := locatePages("docs/cluster.md", root); got != "docs/cluster.md" {
		t.Errorf("in the root, the path becomes %q", got)
	}
}
