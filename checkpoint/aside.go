package checkpoint

import (
	"errors"
	"os"
	"path/filepath"
	"slices"

	"tributary/internal/core/ledger"
)

// bringBack moves checkpoint files out of the left-behind folder if the job retains them again, as after `resume
// --from`. Users are told that they may clear that folder.
func (d Dir) bringBack(kept *ledger.Kept) error {
	return Dir{Path: filepath.Join(d.Path, leftBehind)}.each(func(string) bool { return true }, func(name string) error {
		id, shard, ok := parseName(name)
		if !ok || !slices.Contains(kept.Cuts, id) || d.where(shard, id) != name || !d.Serves(shard) {
			return nil
		}
		if m, err := readManifest(name); err == nil && d.checkJob(m) != nil {
			return d.move(name, name+".other") // an earlier job of this name left it
		}
		if err := os.Rename(name, filepath.Join(d.Path, filepath.Base(name))); err != nil {
			return err
		}
		return syncDir(d.Path)
	})
}

// MakeRoom moves the checkpoints of an earlier job with the same name, and the named files, to left-behind/folder,
// where no server reads them. The initial checkpoint stays, because the new submission may have uploaded the same one;
// [Dir.Mark] handles it. MakeRoom can be repeated after a crash.
func (d Dir) MakeRoom(folder string, names ...string) error {
	to := filepath.Join(d.Path, leftBehind, folder)
	var paths []string
	for _, in := range []string{d.Path, filepath.Join(d.Path, leftBehind)} {
		err := Dir{Path: in}.each(func(string) bool { return true }, func(path string) error {
			if id, _, ok := parseName(path); ok && id != (ledger.CheckpointID{}) {
				paths = append(paths, path)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	if err := makeDir(to); err != nil {
		return err
	}
	for _, name := range names {
		paths = append(paths, filepath.Join(d.Path, name))
	}
	for _, path := range paths {
		if err := d.move(path, filepath.Join(to, filepath.Base(path))); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return errors.Join(d.renewMarks(), syncDir(d.Path))
}

// renewMarks writes the job's record into the marker files of an earlier submission with the same settings.
func (d Dir) renewMarks() error {
	return d.each(isMark, func(path string) error {
		was, err := os.ReadFile(path)
		if err != nil || !d.ours(was) {
			return err
		}
		return WriteFile(path, d.Job)
	})
}

func isMark(name string) bool {
	fits, _ := filepath.Match("shard-*.job", name) // the pattern is valid
	return fits
}

// Files returns the checkpoint files in the folder and in its left-behind subfolder, except for shards whose marker
// file names another job.
func (d Dir) Files() (files []File, err error) {
	foreign := map[int]bool{}
	for _, in := range []string{d.Path, filepath.Join(d.Path, leftBehind)} {
		err = errors.Join(err, Dir{Path: in}.each(func(string) bool { return true }, func(path string) error {
			id, shard, ok := parseName(path)
			if !ok {
				return nil
			}
			if _, known := foreign[shard]; !known {
				mark, err := os.ReadFile(d.mark(shard))
				foreign[shard] = err == nil && !d.ours(mark)
			}
			if !foreign[shard] {
				files = append(files, File{Path: path, Job: filepath.Base(d.Path), Cut: id, Shard: shard, Left: in != d.Path})
			}
			return nil
		}))
	}
	return files, err
}
