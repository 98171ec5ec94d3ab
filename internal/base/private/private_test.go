//go:build unix

package private

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func wantMode(t *testing.T, path string, want fs.FileMode) {
	t.Helper()
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != want {
		t.Errorf("%s: got %v and %v, want the mode %v", path, info.Mode(), err, want)
	}
}

func TestOnlyTheNewFolderIsPrivate(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o022))
	parent := filepath.Join(t.TempDir(), "runs")
	for _, dir := range []string{filepath.Join(parent, "new") + "/", parent} {
		if err := MakeDir(dir); err != nil {
			t.Fatal(err)
		}
	}
	wantMode(t, parent, 0o755)
	wantMode(t, filepath.Join(parent, "new"), 0o700)
}

func TestCloseKeepsTheFolderOfAGroup(t *testing.T) {
	for mode, want := range map[fs.FileMode]fs.FileMode{0o755: 0o700, 0o775: 0o700, 0o770: 0o770, 0o750: 0o750} {
		dir := t.TempDir()
		if err := os.Chmod(dir, mode); err != nil {
			t.Fatal(err)
		}
		Close(dir)
		wantMode(t, dir, want)
	}
}
