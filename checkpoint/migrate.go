package checkpoint

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
)

// The first release (84be7ef) stored checkpoints in the format of [Encode], under other file names and without marker
// files. [Dir.Migrate] rewrites these legacy files. Only [Find] and [File] read them in place, for the commands that
// inspect a folder without a server.
const (
	legacyName = "cut-%d-%d.shard-%d.snap"
	legacyExt  = ".snap"
)

func isLegacy(name string) bool { return strings.HasSuffix(name, legacyExt) }

func legacyFile(dir string, shard int, id ledger.CheckpointID) string {
	return filepath.Join(dir, fmt.Sprintf(legacyName, id.Timeline, id.Step, shard))
}

// readLegacy reads a whole checkpoint file in the legacy format. It derives the manifest from the file's name and
// sections, without a job.
func readLegacy(name string) (*contents, error) {
	b, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	sections, err := Decode(b)
	if err != nil {
		return nil, err
	}
	id, shard, _ := parseName(name)
	m := &Manifest{Timeline: id.Timeline, Step: id.Step, Shard: shard}
	for _, s := range sections {
		m.Sections = append(m.Sections, Entry{Name: s.Name, Lo: s.Lo, Hi: s.Hi})
	}
	return &contents{m, func(i int) (snapshot.Section, error) { return sections[i], nil }}, nil
}

// Migrate rewrites the folder's legacy files in today's format. Such a file does not name its job, so the caller says
// whether the job is old enough to own one. The files of another job move to left-behind, where no server reads them.
// Migrate can be repeated after a crash.
func (d Dir) Migrate(mayOwn bool) (err error) {
	for _, in := range []string{d.Path, filepath.Join(d.Path, leftBehind)} {
		err = errors.Join(err, Dir{Path: in}.each(isLegacy, func(name string) error {
			id, shard, ok := parseName(name)
			if !ok {
				return nil
			}
			_, unmarked := os.Stat(d.mark(shard))
			if !mayOwn || unmarked == nil && !d.Serves(shard) {
				return d.move(name, d.left(name)+".other")
			}
			if unmarked != nil {
				if err := WriteFile(d.mark(shard), d.Job); err != nil {
					return err
				}
			}
			return d.rewrite(name, shard, id)
		}))
	}
	return err
}

// rewrite replaces a legacy file with one in today's format, in the same folder.
func (d Dir) rewrite(name string, shard int, id ledger.CheckpointID) error {
	to := Dir{Path: filepath.Dir(name)}.file(shard, id)
	sections, err := File{Path: name, Cut: id, Shard: shard}.Sections()
	if errors.Is(err, ErrCorrupt) { // Loading it then reports the damage, so that the job can take an earlier checkpoint.
		return os.Rename(name, to)
	}
	if err != nil {
		return err
	}
	w, err := d.create(to, shard, id)
	if err != nil {
		return err
	}
	defer w.Discard()
	if err := w.Commit(sections); err != nil {
		return err
	}
	return os.Remove(name)
}
