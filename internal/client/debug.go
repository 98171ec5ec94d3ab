package client

import (
	"fmt"

	"tributary/comm/wire"
)

// Debug describes the session's state in one line, for traces.
func (s *Session) Debug() string {
	out := fmt.Sprintf("inc %d timeline %d n %d;", s.inc, s.led.Timeline, s.led.N)
	for _, r := range s.ranks.sorted() {
		out += fmt.Sprintf(" rank %d next %d known %v issued %v;", r.rank, r.next, r.known, r.issued)
	}
	for i := range s.pulls.vers {
		v := &s.pulls.vers[i]
		out += fmt.Sprintf(" version %d used %v left %d lent %v;", v.v, v.used, v.left, v.isLent())
	}
	for _, c := range s.pushes.flight.all {
		out += fmt.Sprintf(" flight rank %d step %d left %d %v;", c.Rank, c.Step, c.left, c.state)
	}
	return out
}

// Encoded returns the encoded bytes of one chunk of rank's in-flight gradient for step, so that tests can compare them
// with what arrives. It returns nil if there is no such chunk or the job pushes plain float32 values.
func (s *Session) Encoded(rank int, step uint64, chunk int) []byte {
	for _, c := range s.pushes.flight.all {
		if c.Rank == rank && c.first == step && !c.Null && s.plan.RankEncoding() != wire.F32 && c.state[chunk] != done {
			return s.encoder.encoded(c, 0, chunk).bytes
		}
	}
	return nil
}
