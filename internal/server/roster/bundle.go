package roster

import (
	"encoding/binary"

	"tributary/comm/wire"
)

// AppendToBundle appends one job's encoded heartbeat to bundle, the payload that carries a server's heartbeats for all
// jobs.
func AppendToBundle(bundle, frame []byte) []byte {
	return append(binary.AppendUvarint(bundle, uint64(len(frame))), frame...)
}

// Unbundle splits a bundle into the heartbeat messages of the individual jobs. Their payloads alias bundle. It never
// panics.
func Unbundle(bundle []byte) (beats []*wire.Message, err error) {
	for len(bundle) > 0 {
		n, used := binary.Uvarint(bundle)
		if used <= 0 || n > uint64(len(bundle)-used) {
			return nil, ErrBeat
		}
		m, err := wire.Decode(bundle[used:used+int(n)], nil)
		if err != nil || m.Kind != wire.Serving {
			return nil, ErrBeat
		}
		beats, bundle = append(beats, m), bundle[used+int(n):]
	}
	return beats, nil
}
