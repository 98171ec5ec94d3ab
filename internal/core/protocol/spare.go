package protocol

import "math"

// BatchBytes is the size at which a batch of a checkpoint's sections is full, when a shard is saved or loaded.
const BatchBytes = 2 << 20

// These follow from the pace that package cli sets for the garbage collector, except for the program's size, which is
// measured.
const (
	programBytes = 32 << 20
	minGarbage   = 64 << 20
	garbageShare = 0.2
)

// usableShare is the part of a server's memory that optional uses may fill. The rest allows for errors of the estimate.
const usableShare = 0.9

// ProcessBytes estimates the memory of a process whose data take the given number of bytes. Data on the Go heap count
// with their [HeapBytes].
func ProcessBytes(live int64) int64 { return programBytes + minGarbage + live }

// HeapBytes estimates what live bytes on the Go heap add to the memory of a process: they let its garbage grow too.
func HeapBytes(live int64) int64 { return live + max(0, int64(garbageShare*float64(live))-minGarbage) }

// Spare returns the bytes of a server's memory that a shard may use beyond its needs. The shard needs holds bytes, and
// all shards of the server need all; they divide the rest in that proportion. A memory of 0 means no limit.
func Spare(memory, holds, all int64) int64 {
	if memory == 0 {
		return math.MaxInt64
	}
	return int64(max(0, usableShare*float64(memory)-float64(ProcessBytes(all))) * float64(holds) / float64(max(all, holds, 1)))
}

// Buffer returns the size of the checkpoint buffer of one of the job's shards that has spare bytes. The buffer holds at
// most one checkpoint, and training then waits for the disk only if the next checkpoint is due.
func (p *Plan) Buffer(spare int64, shards int) int64 {
	chunks := int64((p.Layout.Chunks() + shards - 1) / shards)
	return min(int64(float64(spare)/(1+garbageShare)), chunks*p.ChunkSaveBytes)
}

// Tight reports whether spare bytes are too few for one of the job's shards to hold a whole checkpoint and also keep
// all ranks' gradients mapped, as it does for workers on its host.
func (p *Plan) Tight(spare int64, shards int) bool {
	return float64(spare) < (1+garbageShare)*float64(p.Buffer(math.MaxInt64, shards))+float64(p.PushBytes)*float64(p.Ranks)/float64(shards)
}
