package checkpoint

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

// A named pipe can be closed and renamed, but not synced.
func TestFileIsNamedOnlyAfterItsSync(t *testing.T) {
	dir := t.TempDir()
	must(t, syscall.Mkfifo(filepath.Join(dir, "temporary"), 0o600))
	f, err := os.OpenFile(filepath.Join(dir, "temporary"), os.O_RDWR, 0)
	must(t, err)
	if err := install(f, filepath.Join(dir, "checkpoint")); !errors.Is(err, syscall.EINVAL) || !slices.Equal(names(t, dir), []string{"temporary"}) {
		t.Errorf("got %v and the files %q, want the error of the sync and no checkpoint", err, names(t, dir))
	}
}
