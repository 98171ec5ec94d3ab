package rundir

import (
	"tributary/checkpoint"
)

// EachCheckpoint calls f once per checkpoint, with that checkpoint's files. The files of a checkpoint must be adjacent
// in files.
func EachCheckpoint(files []checkpoint.File, f func([]checkpoint.File)) {
	for len(files) > 0 {
		n := 1
		for n < len(files) && files[n].Job == files[0].Job && files[n].Cut == files[0].Cut {
			n++
		}
		f(files[:n])
		files = files[n:]
	}
}
