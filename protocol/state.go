package protocol

import (
	"hash/crc32"

	"tributary/comm/wire"
)

// StateID tells the states of a rank apart: by their length and two checksums, both of which
// processors compute at the speed of memory. A State message that has one in place of a tail
// says "as before".
type StateID struct {
	Count, CRC uint32
	Seq        uint64
}

// IdentifyState returns the identity of a state.
func IdentifyState(state []byte) StateID {
	return StateID{uint32(len(state)), wire.Checksum(state), uint64(crc32.ChecksumIEEE(state))}
}
