// Package atomicfile replaces files atomically and durably. After a crash, a file holds either its old bytes or all of
// the new ones.
package atomicfile

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
)

// Write replaces the named file with data.
func Write(name string, perm fs.FileMode, data []byte) error {
	return Replace(name, perm, func(f *os.File) error { _, err := f.Write(data); return err })
}

// Replace replaces the named file with what write puts into an empty temporary file. If write fails, the file keeps its
// old bytes.
func Replace(name string, perm fs.FileMode, write func(*os.File) error) error {
	f, err := Create(name, perm)
	if err != nil {
		return err
	}
	defer Discard(f)
	if err := write(f); err != nil {
		return err
	}
	return Install(f, name)
}

// TempPrefix returns the beginning of the base names of the named file's temporary files.
func TempPrefix(name string) string { return "." + filepath.Base(name) + "-" }

// Create creates an empty temporary file that [Install] can turn into the named file. The umask applies to perm.
func Create(name string, perm fs.FileMode) (*os.File, error) {
	temporary := filepath.Join(filepath.Dir(name), TempPrefix(name)+strconv.FormatUint(rand.Uint64(), 36))
	return os.OpenFile(temporary, os.O_RDWR|os.O_CREATE|os.O_EXCL, perm)
}

// Install syncs and closes the temporary file f, and durably gives it the name.
func Install(f *os.File, name string) error {
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), name); err != nil {
		return err
	}
	return syncParent(filepath.Dir(name))
}

// syncParent is a variable so that a test can observe it.
var syncParent = SyncDir

// Discard closes and removes the temporary file f. Both fail harmlessly after [Install].
func Discard(f *os.File) {
	f.Close()
	os.Remove(f.Name())
}

// SyncDir flushes a folder's entries to disk.
func SyncDir(dir string) error {
	if runtime.GOOS == "windows" {
		return nil // Windows cannot sync folders; its file system journals new names
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close() // only synced
	return d.Sync()
}
