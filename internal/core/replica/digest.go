package replica

import (
	"fmt"
	"hash/fnv"

	"tributary/comm/wire"
	"tributary/shard"
)

// Digest returns a hash of everything in a shard's outputs. With [Config.Handled], a test can check that both replicas
// compute the same outputs for each input.
func Digest(outs []shard.Out) uint64 {
	sum := fnv.New64a()
	var b []byte
	for i := range outs {
		o := &outs[i]
		b = append(le.AppendUint64(append(b[:0], byte(o.Kind)), uint64(o.Shard)), o.Worker...)
		b = fmt.Append(b, o.Except)
		if o.H.Kind != 0 {
			b = le.AppendUint32(wire.AppendHeader(b, &o.H), wire.Checksum(o.Tail))
		} else {
			b = fmt.Append(b, o.Cut, o.Kept, o.Continues, o.More)
		}
		for _, s := range o.Sections {
			b = fmt.Append(b, s.Name, s.Range, wire.Checksum(wire.Bytes32(s.F32)), wire.Checksum(wire.Bytes64(s.F64)), wire.Checksum(s.Raw))
		}
		sum.Write(b)
	}
	return sum.Sum64()
}
