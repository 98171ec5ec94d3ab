package rundir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/term"

	"tributary/job"
)

// Output is a file that a command is going to write.
type Output struct {
	Path string // "" stands for no output, and "-" for standard output
	Kind Kind
}

// OutputFlags holds the flag of the commands that write files.
type OutputFlags struct {
	Overwrite bool `help:"Replace existing files even if they are not earlier outputs. An input is never replaced." env:"-"`
}

// ExistsError reports that an output would replace a file that Tributary has not written.
type ExistsError struct {
	Output
	Remedy string
}

// Error implements error.
func (e *ExistsError) Error() string {
	return fmt.Sprintf("%s exists and is not %s that Tributary wrote, so it is kept: %s", e.Path, e.Kind.name, e.Remedy)
}

// CheckOutputs returns an error if writing one of the outputs would destroy a file of the user's. Commands call it
// before any work. An output may replace an empty file or an earlier output of its kind, and may go to a pipe or a
// device. With --overwrite it may replace any file but an input. option is the flag from which the paths come.
func (f OutputFlags) CheckOutputs(option string, inputs []string, outputs ...Output) error {
	for _, o := range outputs {
		info, err := os.Stat(o.Path)
		if o.Path == "-" || err != nil { // Writing reports a path that cannot be reached.
			continue
		}
		if info.IsDir() {
			return fmt.Errorf("%s is a folder, and the command would write a file there: give %s another name", o.Path, option)
		}
		if !info.Mode().IsRegular() {
			continue
		}
		isReplaceable := info.Size() == 0 || o.Kind.matches(o.Path)
		isPart := !isReplaceable && isAmong(filepath.Dir(o.Path), inputs) // A folder of parts is read as one table.
		if isPart || isAmong(o.Path, inputs) {
			return fmt.Errorf("%s is an input, and would be overwritten: give %s another name", o.Path, option)
		}
		if !isReplaceable && !f.Overwrite {
			return &ExistsError{o, fmt.Sprintf("give %s another name, or add --overwrite", option)}
		}
	}
	return nil
}

func isAmong(path string, all []string) bool {
	return slices.ContainsFunc(all, func(other string) bool { return SameFile(path, other) })
}

// SameFile reports whether two paths lead to one existing file or folder.
func SameFile(a, b string) bool {
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	return errX == nil && errY == nil && os.SameFile(x, y)
}

// InputsOf returns the files and folders that a job reads.
func InputsOf(s *job.Spec) (paths []string) {
	for _, path := range PathsOf(s) {
		paths = append(paths, *path)
	}
	return paths
}

// ResolveOutput returns an error if the path *out of a binary output means standard output and that is a terminal, or
// if its folder is missing. It changes /dev/stdout and /dev/fd/1 to "-", because an atomic write would replace those
// links.
func ResolveOutput(out *string) error {
	if *out == "/dev/stdout" || *out == "/dev/fd/1" {
		*out = "-"
	}
	path := *out
	if path == "-" && term.IsTerminal(int(os.Stdout.Fd())) {
		return errors.New("-o - would write binary data to the terminal: pipe it into a program, or name a file")
	} else if path != "-" && !Exists(filepath.Dir(path)) {
		return fmt.Errorf("there is no folder %s: create it, or write to standard output and pipe that into a program that uploads it", filepath.Dir(path))
	}
	return nil
}
