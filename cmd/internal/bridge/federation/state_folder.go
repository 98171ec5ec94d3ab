package federation

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// stateFolder is the folder with the states of one federated client, one file for each round that may still be needed.
// The parent reads and writes the contents, and creates the folder when the client first has a state.
type stateFolder string

// stateFile identifies the state that a client had after it trained in a round of a recovery generation.
type stateFile struct{ round, generation uint64 }

const stateFileName = "round-%d.gen-%d.pkl"

func (f stateFile) name() string { return fmt.Sprintf(stateFileName, f.round, f.generation) }

func (d stateFolder) path(f stateFile) string { return filepath.Join(string(d), f.name()) }

// draft returns the file into which the parent writes a new state. That state counts once the file is renamed.
func (d stateFolder) draft() string { return filepath.Join(string(d), "draft") }

// list returns the states, oldest first.
func (d stateFolder) list() (files []stateFile, err error) {
	entries, err := readDirIfExists(string(d))
	for _, entry := range entries {
		var f stateFile
		if _, err := fmt.Sscanf(entry.Name(), stateFileName, &f.round, &f.generation); err == nil && f.name() == entry.Name() {
			files = append(files, f)
		}
	}
	slices.SortFunc(files, func(a, b stateFile) int { return cmp.Compare(a.round, b.round) })
	return files, err
}

// newest returns the latest state of the rounds up to last. Its round is 0 if there is none.
func (d stateFolder) newest(last uint64) (newest stateFile, err error) {
	files, err := d.list()
	for _, f := range files {
		if f.round <= last {
			newest = f
		}
	}
	return newest, err
}

// remove durably deletes the states for which obsolete returns true.
func (d stateFolder) remove(obsolete func(stateFile) bool) error {
	removed, err := d.unlink(obsolete)
	if err != nil || !removed {
		return err
	}
	return syncPaths(string(d))
}

// prune deletes the states that are only needed to return to a round before the given one.
func (d stateFolder) prune(round uint64) error {
	needed, err := d.newest(round)
	if err == nil {
		_, err = d.unlink(func(f stateFile) bool { return f.round < needed.round })
	}
	return err
}

func (d stateFolder) unlink(obsolete func(stateFile) bool) (removed bool, err error) {
	files, err := d.list()
	for _, f := range files {
		if obsolete(f) {
			removed = true
			err = errors.Join(err, os.Remove(d.path(f)))
		}
	}
	return removed, err
}

// pathsFor returns the files for a call in a round. Training starts from the state of an earlier round, so a repeated
// call advances nothing twice. An evaluation also sees the state of its own round, and writes none.
func (d stateFolder) pathsFor(round uint64, trains bool) (*statePaths, error) {
	var paths statePaths
	if trains {
		paths.Write = d.draft()
		round--
	}
	f, err := d.newest(round)
	if f.round > 0 {
		paths.Read = d.path(f)
	}
	return &paths, err
}

func readDirIfExists(dir string) ([]os.DirEntry, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return entries, err
}

// syncPaths writes files and folders to the disk.
func syncPaths(paths ...string) error {
	for _, path := range paths {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	return nil
}
