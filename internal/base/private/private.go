// Package private creates the folders of servers and runs, which only their owner may enter.
package private

import (
	"os"
	"path/filepath"
)

// MakeDir creates the private folder dir, unless it exists. Missing parents follow the umask.
func MakeDir(dir string) error {
	if err := os.MkdirAll(filepath.Dir(filepath.Clean(dir)), 0o777); err != nil {
		return err
	}
	return os.MkdirAll(dir, 0o700)
}

// Close makes the folder dir private if every user may read it, as in the runs of release 0.10.0. A folder that is
// shared only with a group stays as it is. Call it only for a folder that has none of the user's own files.
func Close(dir string) {
	if info, err := os.Stat(dir); err == nil && info.IsDir() && info.Mode()&0o004 != 0 {
		_ = os.Chmod(dir, info.Mode()&^0o077) // Some shared volumes refuse this.
	}
}
