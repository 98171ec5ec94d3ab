package client

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"tributary/internal/core/ledger"
)

// ErrDiverged ends a learner whose parameters are not finite.
var ErrDiverged = errors.New("this learner has diverged")

// LearnerState is the state that a learner needs to resume, in addition to the application's parameters and inner
// optimizer. It can be stored as JSON.
type LearnerState struct {
	Effort
	Fragments []FragmentState `json:"fragments"`
	Streams   ledger.Streams  `json:"streams"`
	ReadFrom  uint64          `json:"read_from"` // the inner step at which Streams had these positions
	Journal   ledger.Journal  `json:"journal"`   // actions that no decision is known to have recorded
	// RecordedBy is the incarnation of the latest process that had an update recorded in a decision.
	RecordedBy uint64 `json:"recorded_by"`
}

// Effort holds running totals over a learner's inner steps.
type Effort struct {
	Steps  uint64  `json:"steps"`
	Tokens uint64  `json:"tokens"`
	Loss   float64 `json:"loss"`
}

// FragmentState records how one fragment of the application's parameters relates to the global model.
type FragmentState struct {
	Timeline uint64 `json:"timeline"`
	Version  uint64 `json:"version"` // the global version that was last applied
	Sent     bool   `json:"sent"`    // an update relative to Version was sent
	From     Effort `json:"from"`    // the totals from which the next update is counted

	checked bool // this process has compared the fragment's version with the servers'
}

// add adds one inner step to the totals. It ignores a non-finite loss, because a gradient scaler skips such steps.
func (e *Effort) add(tokens uint64, loss float64) {
	e.Steps, e.Tokens = e.Steps+1, e.Tokens+tokens
	if math.Abs(loss) <= math.MaxFloat32 {
		e.Loss += loss
	}
}

func (s *LearnerState) note(a ledger.Action) {
	a.At = s.Steps
	s.Journal.Actions = append(s.Journal.Actions, a)
}

// recorded drops the journal's actions before index n, which a decision has recorded for the incarnation run.
func (s *LearnerState) recorded(run, n uint64) {
	if j := &s.Journal; n > j.First {
		j.Actions, j.First, s.RecordedBy = j.Actions[n-j.First:], n, run
	}
}

func (s LearnerState) clone() LearnerState {
	s.Fragments, s.Journal.Actions = slices.Clone(s.Fragments), slices.Clone(s.Journal.Actions)
	for q := range s.Fragments {
		s.Fragments[q].checked = false
	}
	return s
}

// State returns a copy of the learner's state. Save it together with the current parameters.
func (l *Learner) State() LearnerState { return l.state.clone() }

// Resume restores a saved state. It must be called before the first exchange. Fragments that were committed or sent
// since the save are replaced by the global model; the others keep their inner steps.
func (l *Learner) Resume(s LearnerState) error {
	ahead := func(f FragmentState) bool { return f.From.Steps > s.Steps || f.From.Tokens > s.Tokens }
	switch {
	case slices.ContainsFunc(l.state.Fragments, func(f FragmentState) bool { return f.checked }):
		return errors.New("a learner resumes before its first exchange")
	case len(s.Fragments) != len(l.state.Fragments):
		return fmt.Errorf("it has %d fragments, and the job %d", len(s.Fragments), len(l.state.Fragments))
	case s.ReadFrom > s.Steps || slices.ContainsFunc(s.Fragments, ahead):
		return errors.New("its counts of steps contradict each other")
	}
	l.state = s.clone()
	l.state.Journal.Parent = s.RecordedBy
	return nil
}
