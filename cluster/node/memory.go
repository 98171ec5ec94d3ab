package node

import (
	"tributary/internal/shm"
	"tributary/shard"
)

// versions is memory for the versions of a shard's parameters that workers on this host
// can map and only this process can write.
type versions []*shm.File

// alloc is for [shard.Config.Alloc].
func (v *versions) alloc(n int) shard.Memory {
	f, err := shm.Make(4*n, true)
	if err != nil { // of this system, or out of descriptors: workers get copies
		return shard.Memory{Data: make([]float32, n)}
	}
	*v = append(*v, f)
	return shard.Memory{Data: f.Float32s(n), Tag: f.Tag()}
}

// close gives the memory back, when nothing of the shard runs any more.
func (v versions) close() {
	for _, f := range v {
		f.Close()
	}
}
