package watch

import "tributary/internal/core/protocol"

// ExcessVerdict returns a warning if the states of a running job's ranks exceed the capacity of a server.
func (s *Status) ExcessVerdict() (Verdict, bool) {
	return Verdict{Level: Late, Text: s.Excess, Hint: protocol.ExcessHint}, s.Excess != "" && !s.Ended()
}
