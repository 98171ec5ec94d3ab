package protocol

import "cmp"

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
