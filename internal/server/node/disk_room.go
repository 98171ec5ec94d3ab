package node

import (
	"tributary/internal/core/ledger"
	"tributary/internal/server/roster"
)

// lowOnDisk reports whether the job takes extra checkpoints or third copies, and this server's disk lacks the room for
// two more checkpoints. The server runs the given number of the job's replicas, and holds the given files.
func (r *jobRun) lowOnDisk(led *ledger.State, replicas int, files roster.Files) bool {
	if !r.pipe.ExtraCheckpoints && !r.pipe.ThirdCopy {
		return false
	}
	disk, known := diskOf(r.dir)
	disk.shared = disk.shared || r.node.opts.OneMachine
	copies := roster.Copies
	if r.pipe.ThirdCopy {
		copies++
	}
	return known && disk.free < 2*disk.share(r.pipe.CheckpointBytes, led.Shards(r.pipe.Shards), replicas, copies, files)
}

// diskSpace describes the file system of a folder.
type diskSpace struct {
	free   int64 // in bytes
	shared bool  // The other servers probably write to it too.
}

// share estimates how much of the disk one checkpoint of the given size takes, including copies.
func (d diskSpace) share(bytes int64, shards, replicas, copies int, files roster.Files) int64 {
	parts := min(copies*max(replicas, 1), shards)
	held := map[ledger.CheckpointID]int{}
	for _, f := range files {
		held[f.Cut]++
		parts = max(parts, held[f.Cut])
	}
	if d.shared {
		parts = copies * shards
	}
	return int64(parts) * withOverhead(bytes/int64(shards))
}
