package watch

import (
	"fmt"
	"slices"

	"tributary/internal/base/shell"
)

// standsAfter is the number of seconds after which a job that waits for a server or a checkpoint counts as standing.
const standsAfter = 20

// Stands reports whether a job that has not ended needs absent machines, or has long been waiting in vain for a server
// or a checkpoint.
func (s *Status) Stands() bool {
	w := s.WaitingFor
	if w == nil || s.Ended() {
		return false
	}
	isGone := w.Kind == ForServer && slices.ContainsFunc(s.Nodes, func(n Node) bool { return !n.Alive })
	return len(s.NeededMachines) > 0 || w.Seconds >= standsAfter && !w.Progressing() && (isGone || w.Kind == ForCheckpoint)
}

// AbsenceVerdict names the absent machines of a job that continues without them, and reports whether there are any.
func (s *Status) AbsenceVerdict() (v Verdict, warns bool) {
	if len(s.AbsentMachines) == 0 || s.Ended() || s.Stands() {
		return Verdict{Level: Fine}, false
	}
	return Verdict{Level: Late, Text: areAbsent(s.AbsentMachines) + ", so the other machines do more work",
		Hint: "Start the same command there, or on a new machine in that entry of the list."}, true
}

// VanishedVerdict names the workers that were lost without leaving, and reports whether there are any. If whole
// machines are absent, it names those.
func (s *Status) VanishedVerdict() (v Verdict, warns bool) {
	w := s.Vanished
	if w == nil {
		return Verdict{Level: Fine}, false
	}
	if v, warns = s.AbsenceVerdict(); warns {
		return v, true
	}
	verb := " has"
	if len(w.Names) > 1 {
		verb = " have"
	}
	return Verdict{Late, w.Text + verb + " vanished, so the job has fewer workers", w.Hint, shell.Named(w.Command)}, true
}

func areAbsent(names []string) string {
	if len(names) == 1 {
		return names[0] + " is absent"
	}
	return List(names) + " are absent"
}

// slowVerdict names the straggler. If that has more ranks than another worker while machines are absent, it names those.
func (s *Status) slowVerdict() Verdict {
	v := Verdict{Level: Late, Text: s.Slow.Worker + " is slowing the job down",
		Hint: fmt.Sprintf("All other workers waited for it during %.0f %% of the last 10 seconds.", 100*s.Slow.Share)}
	var serves int
	for _, w := range s.Workers {
		if w.Name == s.Slow.Worker {
			serves = len(w.Ranks)
		}
	}
	hasFewer := func(w Worker) bool { return w.Alive && len(w.Ranks) > 0 && len(w.Ranks) < serves }
	switch absence, warns := s.AbsenceVerdict(); {
	case !slices.ContainsFunc(s.Workers, hasFewer):
	case warns:
		return absence
	default:
		v.Text += fmt.Sprintf(": it serves %d ranks, and others serve fewer", serves)
	}
	return v
}
