package node

import (
	"sync/atomic"

	"tributary/checkpoint"
	"tributary/measure"
)

// fileWork holds the progress of a shard's pass over a whole checkpoint file, during which the shard itself sees none.
type fileWork struct{ text atomic.Pointer[string] }

// watch returns dir with functions that record the progress of its passes in w.
func (w *fileWork) watch(dir checkpoint.Dir) checkpoint.Dir {
	dir.Verifying, dir.Syncing = w.recorder("verifying"), w.recorder("syncing")
	return dir
}

func (w *fileWork) recorder(doing string) checkpoint.Progress {
	return func(done, total int64) {
		if text := doing + " the file: " + measure.FormatProgress(done, total); done < total {
			w.text.Store(&text)
		} else {
			w.end()
		}
	}
}

// end forgets the pass, also one that has failed.
func (w *fileWork) end() { w.text.Store(nil) }

// String describes the pass in progress, or returns "". It implements [shard.Config.FileWork].
func (w *fileWork) String() string {
	if text := w.text.Load(); text != nil {
		return *text
	}
	return ""
}
