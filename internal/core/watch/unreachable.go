package watch

import (
	"fmt"
	"slices"

	"tributary/internal/core/protocol"
)

// UnreachableVerdict returns a warning if the broker carries the tensors of a live worker that cannot reach a server.
func (s *Status) UnreachableVerdict() (Verdict, bool) {
	affected := slices.DeleteFunc(slices.Clone(s.Workers), func(w Worker) bool { return !w.Alive || w.Unreachable == "" })
	if len(affected) == 0 || s.State != Running {
		return Verdict{}, false
	}
	workers := "worker " + affected[0].Name
	if len(affected) > 1 {
		workers += fmt.Sprintf(" (one of %d such workers)", len(affected))
	}
	text, hint := protocol.UnreachableWarning(workers, affected[0].Unreachable)
	return Verdict{Level: Late, Text: text, Hint: hint}, true
}
