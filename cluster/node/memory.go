package node

import (
	"tributary/internal/shm"
	"tributary/shard"
)

// versions holds the shared-memory files for the versions of a shard's parameters. Workers on this machine can map
// them, and only this process can write them.
type versions []*shm.File

// alloc allocates shared memory for n parameters, or ordinary memory if that fails. It implements [shard.Config.Alloc].
func (v *versions) alloc(n int) shard.Memory {
	f, err := shm.Make(4*n, true)
	if err != nil { // unsupported here, or out of descriptors; workers then get copies
		return shard.Memory{Data: make([]float32, n)}
	}
	*v = append(*v, f)
	return shard.Memory{Data: f.Float32s(n), Tag: f.Tag()}
}

// close releases the shared memory. It must be called only after the shard has stopped.
func (v versions) close() {
	for _, f := range v {
		f.Close()
	}
}
