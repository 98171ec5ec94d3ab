package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// A named pipe can be closed and renamed, but not synced.
func TestFileIsNamedOnlyAfterItsSync(t *testing.T) {
	pipe, name := filepath.Join(t.TempDir(), "temporary"), filepath.Join(t.TempDir(), "checkpoint")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(pipe, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := Install(f, name); !errors.Is(err, syscall.EINVAL) {
		t.Errorf("got %v, want the error of the sync", err)
	}
	if _, err := os.Lstat(name); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the file has its name: %v", err)
	}
}

func TestFolderIsSyncedAfterTheRename(t *testing.T) {
	name, seen := filepath.Join(t.TempDir(), "key"), []byte(nil)
	syncParent = func(dir string) (err error) { seen, err = os.ReadFile(filepath.Join(dir, "key")); return err }
	defer func() { syncParent = SyncDir }()
	defer syscall.Umask(syscall.Umask(0o027))
	for _, perm := range []fs.FileMode{0o666, 0o600} {
		if err := Write(name, perm, []byte(perm.String())); err != nil || string(seen) != perm.String() {
			t.Errorf("got %v, and the synced folder had %q, want %q", err, seen, perm)
		}
		if info, err := os.Stat(name); err != nil || info.Mode() != perm&^0o027 {
			t.Errorf("got %v and %v, want the mode %v less the umask", info, err, perm)
		}
	}
}

func TestFailureKeepsTheOldBytes(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "model")
	if err := Write(name, 0o644, []byte("old")); err != nil {
		t.Fatal(err)
	}
	err := Replace(name, 0o644, func(f *os.File) error { f.WriteString("half"); return syscall.ENOSPC })
	text, _ := os.ReadFile(name)
	if files, _ := os.ReadDir(dir); !errors.Is(err, syscall.ENOSPC) || string(text) != "old" || len(files) != 1 {
		t.Errorf("got %v, the bytes %q and the files %v", err, text, files)
	}
}
