package rundir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"tributary/job"
)

// WorkdirFile is the file in a run folder that records the working directory in which the run started. It exists only
// if the job has relative paths.
const WorkdirFile = "workdir"

// PathsOf returns the fields of a job that name a file or a folder and are set.
func PathsOf(s *job.Spec) []*string {
	all := []*string{&s.Data.Path, &s.Data.Schema, &s.Data.Target, &s.Data.Upsample,
		&s.Model.Init, &s.Model.Adapters.From, &s.Distill.Teacher, &s.World.Stored, &s.Loss.Past}
	return slices.DeleteFunc(all, func(path *string) bool { return *path == "" })
}

func relativePaths(s *job.Spec) []*string {
	return slices.DeleteFunc(PathsOf(s), func(path *string) bool { return filepath.IsAbs(*path) })
}

// ExpandHome replaces ~ at the start of a path by the user's home directory, as a shell does.
func ExpandHome(path string) string {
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

// noteWorkdir writes the [WorkdirFile] of the new run in dir, if the job s has relative paths.
func noteWorkdir(dir string, s *job.Spec) error {
	if len(relativePaths(s)) == 0 {
		return nil
	}
	here, err := os.Getwd()
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, WorkdirFile), []byte(here+"\n"), 0o644)
}

func readWorkdir(dir string) (string, error) {
	f, err := os.Open(filepath.Join(dir, WorkdirFile))
	if err != nil {
		return "", err
	}
	defer f.Close()
	const longestPath = 4096
	b, err := io.ReadAll(io.LimitReader(f, longestPath))
	return strings.TrimSuffix(string(b), "\n"), err
}

// workdirs returns the directories against which the relative paths of the run in dir may be resolved, best first: the
// directory in which the run began, the current directory, and dir with its three nearest ancestors. The last four help
// if the run was moved together with its data, or has no [WorkdirFile].
func workdirs(dir string) (all []string) {
	if began, err := readWorkdir(dir); err == nil {
		all = append(all, began)
	}
	if here, err := os.Getwd(); err == nil && !slices.Contains(all, here) {
		all = append(all, here)
	}
	dir, _ = filepath.Abs(dir)
	for range 4 { // enough to reach PROJECT from PROJECT/runs/NAME/seed-1
		if !slices.Contains(all, dir) {
			all = append(all, dir)
		}
		dir = filepath.Dir(dir)
	}
	return all
}

// workdirOf returns the first of [workdirs] that contains the largest number of the files that s names by relative
// paths. It returns "" if no directory contains any.
func workdirOf(dir string, s *job.Spec) (best string) {
	most := 0
	for _, candidate := range workdirs(dir) {
		found := slices.DeleteFunc(relativePaths(s), func(path *string) bool { return !Exists(filepath.Join(candidate, *path)) })
		if len(found) > most {
			best, most = candidate, len(found)
		}
	}
	return best
}

// EnterWorkdir changes to the directory against which the relative paths of the run in dir are resolved, and returns a
// function that changes back. It does not rewrite the paths in s, because the job must match its checkpoints.
func EnterWorkdir(dir string, s *job.Spec) (leave func(), err error) {
	there := workdirOf(dir, s)
	here, _ := os.Getwd()
	if there == "" || there == here {
		return func() {}, nil
	}
	// leave ignores an error, because the command exits right after calling it.
	return func() { _ = os.Chdir(here) }, os.Chdir(there)
}

// AnchorPaths makes the relative paths in s absolute, where s is the job of the run in dir. The job then no longer
// matches its checkpoints, so AnchorPaths is only for commands that read the run's files.
func AnchorPaths(dir string, s *job.Spec) {
	there := workdirOf(dir, s)
	for _, path := range relativePaths(s) {
		*path = filepath.Join(there, *path)
	}
}

// ExplainMissingFile extends an error about a missing relative path with the directories searched for the run in dir.
func ExplainMissingFile(dir string, err error) error {
	var missing *fs.PathError
	if !errors.As(err, &missing) || !errors.Is(err, fs.ErrNotExist) || filepath.IsAbs(missing.Path) {
		return err
	}
	return fmt.Errorf("%w; looked in %s: put the file back, or resume where the run began", err, strings.Join(workdirs(dir), ", "))
}
