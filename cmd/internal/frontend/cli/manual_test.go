package cli

import (
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"
)

func TestLocatePages(t *testing.T) {
	root := t.TempDir()
	if err := os.CopyFS(root, fstest.MapFS{"docs/jobs.md": {}}); err != nil {
		t.Fatal(err)
	}
	page := filepath.Join(root, "docs", "jobs.md")
	for text, want := range map[string]string{
		"see docs/jobs.md.":           "see " + page + ".",
		"(docs/jobs.md#files)":        "(" + page + "#files)",
		"see docs/absent.md":          "see docs/absent.md",
		"cannot read my/docs/jobs.md": "cannot read my/docs/jobs.md",
	} {
		if got := locatePages(text, root); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
	t.Chdir(root)
	if got := locatePages("docs/jobs.md", root); got != "docs/jobs.md" {
		t.Errorf("in the root, the path becomes %q", got)
	}
}
