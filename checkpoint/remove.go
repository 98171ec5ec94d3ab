package checkpoint

import (
	"errors"
	"os"
	"path/filepath"
	"slices"

	"tributary/internal/core/ledger"
)

// RemovePart deletes one shard's file of checkpoint id.
func (d Dir) RemovePart(shard int, id ledger.CheckpointID) error { return os.Remove(d.file(shard, id)) }

// Remove deletes all of the job's checkpoints, marker files and unfinished files. It keeps other files, because the
// folder may predate the job, and keeps uploads of initial checkpoints, which may belong to the next job with this
// name.
func (d Dir) Remove() error {
	ours := func(name string) bool {
		return slices.ContainsFunc([]string{"gen-*.shard-*", ".gen-*.shard-*", "cut-*.shard-*", "shard-*.job", ".shard-*.job-*"}, func(pattern string) bool {
			fits, _ := filepath.Match(pattern, name) // the patterns are valid
			return fits
		})
	}
	return errors.Join(d.each(ours, os.Remove), os.RemoveAll(filepath.Join(d.Path, leftBehind)))
}
