package protocol

import (
	"cmp"
	"hash/crc32"

	"tributary/comm/wire"
)

// StateID is a fingerprint of a rank's opaque state: its length and two fast checksums. A State message that carries a
// StateID instead of a payload means that the state is unchanged.
//
// Deprecated: Use [wire.SameState].
type StateID struct {
	Count, CRC uint32
	Seq        uint64
}

// IdentifyState returns the fingerprint of a rank's opaque state.
//
// Deprecated: Workers and shards no longer use it.
func IdentifyState(state []byte) StateID {
	return StateID{uint32(len(state)), wire.Checksum(state), uint64(crc32.ChecksumIEEE(state))}
}

// StateBudget says how much of a job's memory budget is left for the states of ranks on one server, in bytes.
type StateBudget struct {
	Total  int64 // the job's memory_budget
	Room   int64 // the part of it that other uses leave
	Copies int64 // the number of states that a server keeps at most, over all ranks and versions
	Beside int64 // what the other uses would take under a larger budget
}

// Limit returns the most bytes that the head and the body of one state may have together.
func (b StateBudget) Limit() int64 { return max(MaxStateBytes, b.Room/max(1, b.Copies)) }

// InPieces reports whether the head or the body of a state travels in pieces if it has n bytes.
func (t *Terms) InPieces(n int) bool { return n > cmp.Or(t.PieceLen, MaxStateBytes) }
