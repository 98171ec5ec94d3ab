package ledger

import (
	"testing"
)

func TestUnevenCheckpoints(t *testing.T) {
	s := State{Keep: 1}
	apply := func(d Decision) {
		t.Helper()
		if d.N = s.N + 1; !s.Apply(&d) {
			t.Fatalf("%+v is refused", d)
		}
	}
	apply(Decision{Kind: Begin, Timeline: 1})
	apply(Decision{Kind: Stop, Step: 50, InPlace: true})
	apply(Decision{Kind: Checkpoint, Timeline: 1, Step: 50, Behind: 38})
	if !s.AtStop() || s.SavedSteps() != 12 || s.Progress().Lag != 38 || s.Supersedes(50) {
		t.Errorf("after the stop: %+v", s)
	}
	apply(Decision{Kind: Begin, Timeline: 2, CutTimeline: 1, Step: 50})
	apply(Decision{Kind: Stop, Step: 50})
	if kept := s.Kept(); s.AtStop() || !s.Supersedes(50) || s.Supersedes(49) || kept.Obsolete(CheckpointID{2, 50}) {
		t.Errorf("step 50 cannot be saved again: %+v", s)
	}
	apply(Decision{Kind: Checkpoint, Timeline: 2, Step: 50})
	if !s.AtStop() || s.SavedSteps() != 50 || s.Slowest(s.Base) != 12 {
		t.Errorf("after the ranks have caught up: %+v", s)
	}
	apply(Decision{Kind: Begin, Timeline: 3, CutTimeline: 2, Step: 50})
	apply(Decision{Kind: Checkpoint, Timeline: 3, Step: 60})
	if s.Uneven != nil {
		t.Errorf("a removed checkpoint is still listed: %+v", s.Uneven)
	}
}

func TestStoredSkipsStayReadable(t *testing.T) {
	r, err := DecodeRecord([]byte(`{"record":1,"state":{"n":4,"timeline":1,"skipped":2},` +
		`"last":{"n":5,"kind":"stop","step":9,"in_place":true,"skips":3}}`))
	if err != nil || r.Sum().Skipped != 5 {
		t.Errorf("%+v, %v; want 5 skipped steps", r, err)
	}
}
