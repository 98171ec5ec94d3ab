package jobflags

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"tributary/cmd/internal/local/rundir"
	"tributary/job"
)

// findFiles resolves the paths in a new job: it expands ~, and looks beside the job file for files that are not in the
// working directory. A path that is in neither place stays as it is, because it may exist on the workers' machines.
func (f *Flags) findFiles(s *job.Spec) {
	paths := rundir.PathsOf(s)
	if s.SecureSum.NamesFile() {
		paths = append(paths, &s.SecureSum.Roster[0])
	}
	for _, path := range paths {
		if *path = rundir.ExpandHome(*path); filepath.IsAbs(*path) || rundir.Exists(*path) {
			continue
		}
		if beside := filepath.Join(filepath.Dir(f.File), *path); rundir.Exists(beside) {
			*path = beside
		}
	}
}

// ExplainMissingFile adds the directories that were searched to err, if err reports that a file named by the job is
// missing.
func (f *Flags) ExplainMissingFile(err error) error {
	var missing *fs.PathError
	if !errors.As(err, &missing) || !errors.Is(err, fs.ErrNotExist) || filepath.IsAbs(missing.Path) {
		return err
	}
	here, _ := os.Getwd()
	places := "in the current folder " + here
	if dir, _ := filepath.Abs(filepath.Dir(f.File)); dir != here {
		places += " and beside the job file, in " + dir
	}
	return fmt.Errorf("%w; looked %s", err, places)
}
