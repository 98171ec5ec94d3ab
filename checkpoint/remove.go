package checkpoint

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
)

// Remove removes all checkpoints of the job, their marks and unfinished files. Other files stay:
// a folder of the job's name may have been there before it. So do arrivals, which may be those of
// the next job of this name.
func (d Dir) Remove() error {
	ours := func(name string) bool {
		return slices.ContainsFunc([]string{"gen-*.shard-*", ".gen-*.shard-*", "cut-*.shard-*", "shard-*.job", ".shard-*.job-*"}, func(pattern string) bool {
			fits, _ := filepath.Match(pattern, name) // the patterns are sound
			return fits
		})
	}
	return errors.Join(d.each(ours, os.Remove), os.RemoveAll(filepath.Join(d.Path, leftBehind)))
}
