//go:build unix

package rundir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestLockClosesOnlyAFolderThatIsARun(t *testing.T) {
	for further, want := range map[string]os.FileMode{"ps-1.log": 0o700, "train.py": 0o755} {
		dir := t.TempDir()
		err := os.Chmod(dir, 0o755)
		for _, name := range []string{JobFile, ModelFile, further} {
			err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), nil, 0o644))
		}
		unlock, lockErr := Lock(dir)
		info, statErr := os.Stat(dir)
		if err := errors.Join(err, lockErr, statErr); err != nil {
			t.Fatal(err)
		}
		if err := unlock(); err != nil || info.Mode().Perm() != want {
			t.Errorf("with %s: got the mode %v and %v, want %v", further, info.Mode().Perm(), err, want)
		}
	}
}
