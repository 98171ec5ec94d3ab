package client

import (
	"strings"
	"testing"

	"tributary/job/plan"
	"tributary/ledger"
	"tributary/optim"
)

// A job is full only if every stream has a learner of its own.
func TestWhyNoStream(t *testing.T) {
	a, b := ledger.Member{Worker: "a"}, ledger.Member{Worker: "b"}
	for i, view := range [][]ledger.Member{{a, b}, {a, a}, {a, {}}, nil} {
		if text := whyNoStream(view); strings.Contains(text, "more ranks") != (i == 0) {
			t.Errorf("%v: %s", view, text)
		}
	}
}

// People count the passes of a job with fragments, not its rounds.
func TestStepsOfLearners(t *testing.T) {
	s := &Session{plan: &plan.Worker{Rule: &optim.Spec{Phases: make([]optim.Phase, 1)}}}
	if s.plan.Closing.Fragments = 8; s.made(24) != 3 {
		t.Errorf("24 rounds are %d steps, want 3", s.made(24))
	}
}
