package localrun

import (
	"os"
	"strings"
	"testing"

	"tributary/internal/core/ledger"
)

func TestRequestIsDueUntilTheJobMoves(t *testing.T) {
	r := finishedRun(t)
	if _, err := r.RequestResume("j", "3"); err == nil || !strings.Contains(err.Error(), "--from start or 4;") {
		t.Errorf("an unknown step: %v", err)
	}
	q, err := r.RequestResume("j", "start")
	noError(t, err)
	if all := r.Requests(); len(all) != 1 || all[0] != q {
		t.Fatalf("the folder has %+v, want %+v", all, q)
	}
	h, err := r.History("j")
	noError(t, err)
	after := func(d ledger.Decision) *ledger.State {
		s := h.State
		d.N = s.N + 1
		s.Apply(&d)
		return &s
	}
	next, latest := h.State.Timeline+1, h.State.Newest()
	for name, c := range map[string]struct {
		state     *ledger.State
		due, done bool
	}{
		"unchanged":      {&h.State, true, false},
		"resumed":        {after(ledger.Decision{Kind: ledger.Begin, Timeline: next, CutTimeline: latest.Timeline, Step: latest.Step}), true, false},
		"gone back":      {after(ledger.Decision{Kind: ledger.Begin, Timeline: next}), false, true},
		"trained longer": {after(ledger.Decision{Kind: ledger.Checkpoint, Timeline: next, Step: 9}), false, false},
	} {
		if due, done := q.IsDue(h.Record, c.state), q.IsDone(h.Record, c.state); due != c.due || done != c.done {
			t.Errorf("%s: due %v, done %v", name, due, done)
		}
	}
	other := *h.Record
	if other.Submission++; q.IsDue(&other, &h.State) {
		t.Error("the request is due for another submission")
	}

	noError(t, os.WriteFile(r.RequestPath("j"), []byte(`{"from":"start",`), 0o600))
	if all := r.Requests(); len(all) != 1 || all[0] != (Request{Job: "j"}) {
		t.Errorf("a damaged file reads as %+v", all)
	}
	if _, err := r.RequestResume("j", "4"); err != nil || r.Requests() != nil {
		t.Errorf("the latest step does not withdraw the request: %v", err)
	}
}
