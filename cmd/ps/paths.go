package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"tributary/cmd/internal/cli"
	"tributary/job"
)

// workdirFile, in the folder of a run whose job has relative paths, holds the working directory in which the run began.
const workdirFile = "workdir"

// pathsOf returns the fields of a job that name a file or a folder and are set.
func pathsOf(s *job.Spec) []*string {
	all := []*string{&s.Data.Path, &s.Data.Upsample, &s.Model.Init, &s.Model.Adapters.From, &s.Distill.Teacher, &s.World.Stored, &s.Loss.Past}
	return slices.DeleteFunc(all, func(path *string) bool { return *path == "" })
}

// relativePaths returns those of pathsOf that depend on the working directory.
func relativePaths(s *job.Spec) []*string {
	return slices.DeleteFunc(pathsOf(s), func(path *string) bool { return filepath.IsAbs(*path) })
}

// expandHome replaces ~ at the start of a path by the user's home directory, as a shell does.
func expandHome(path string) string {
	rest, ok := strings.CutPrefix(path, "~")
	if !ok || rest != "" && !os.IsPathSeparator(rest[0]) {
		return path
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return path
	}
	return filepath.Join(home, rest)
}

// findFiles expands ~ in the paths of a new job, and looks beside the job file for what is not in the working directory. A path that is in neither
// place stays as it is: it may exist on the workers' machines.
func (f *jobFlags) findFiles(s *job.Spec) {
	for _, path := range pathsOf(s) {
		if *path = expandHome(*path); filepath.IsAbs(*path) || exists(*path) {
			continue
		}
		if beside := filepath.Join(filepath.Dir(f.File), *path); exists(beside) {
			*path = beside
		}
	}
}

// whereLooked adds to the error about a missing file of the job the directories in which it was looked for.
func (f *jobFlags) whereLooked(err error) error {
	var missing *fs.PathError
	if !errors.As(err, &missing) || !errors.Is(err, fs.ErrNotExist) || filepath.IsAbs(missing.Path) {
		return err
	}
	here, _ := os.Getwd()
	places := "in the working directory " + here
	if dir, _ := filepath.Abs(filepath.Dir(f.File)); dir != here {
		places += " and beside the job file, in " + dir
	}
	return fmt.Errorf("%w; looked %s", err, places)
}

// noteWorkdir records the working directory in the folder of a new run, if its job depends on it.
func noteWorkdir(dir string, s *job.Spec) error {
	if len(relativePaths(s)) == 0 {
		return nil
	}
	here, err := os.Getwd()
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, workdirFile), []byte(here+"\n"), 0o644)
}

// workdirs are the directories that the relative paths of the run in dir may count from, best first: the one in which it began, the present one, and
// the run's folder with those above it. The last ones serve runs that were moved with their data, or that have no workdirFile.
func workdirs(dir string) (all []string) {
	if b, err := cli.ReadSettings(filepath.Join(dir, workdirFile)); err == nil {
		all = append(all, strings.TrimSuffix(string(b), "\n"))
	}
	if here, err := os.Getwd(); err == nil && !slices.Contains(all, here) {
		all = append(all, here)
	}
	dir, _ = filepath.Abs(dir)
	for range 4 { // as in PROJECT/runs/NAME/seed-1
		if !slices.Contains(all, dir) {
			all = append(all, dir)
		}
		dir = filepath.Dir(dir)
	}
	return all
}

// workdirOf returns the first of workdirs that has most of the job's files, or "" if none has any.
func workdirOf(dir string, s *job.Spec) (best string) {
	most := 0
	for _, candidate := range workdirs(dir) {
		found := slices.DeleteFunc(relativePaths(s), func(path *string) bool { return !exists(filepath.Join(candidate, *path)) })
		if len(found) > most {
			best, most = candidate, len(found)
		}
	}
	return best
}

// enterWorkdir changes to the directory that the paths of the run in dir count from, and returns the function that changes back. The job itself
// must stay as it is, since checkpoints are matched with it.
func enterWorkdir(dir string, s *job.Spec) (leave func(), err error) {
	there := workdirOf(dir, s)
	here, _ := os.Getwd()
	if there == "" || there == here {
		return func() {}, nil
	}
	return func() { _ = os.Chdir(here) }, os.Chdir(there) // the command ends after leave
}

// anchorPaths makes the relative paths of the run in dir absolute, for commands that only read its files.
func anchorPaths(dir string, s *job.Spec) {
	there := workdirOf(dir, s)
	for _, path := range relativePaths(s) {
		*path = filepath.Join(there, *path)
	}
}

// whereResumeLooked is whereLooked for the run in dir.
func whereResumeLooked(dir string, err error) error {
	var missing *fs.PathError
	if !errors.As(err, &missing) || !errors.Is(err, fs.ErrNotExist) || filepath.IsAbs(missing.Path) {
		return err
	}
	return fmt.Errorf("%w; looked in %s: put the file back, or resume where the run began", err, strings.Join(workdirs(dir), ", "))
}
