package host

import (
	"slices"
	"testing"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/server/roster"
)

var primary, backup = ledger.Server{Node: "a", Process: 1}, ledger.Server{Node: "b", Process: 1}

// decide applies d to the scene's state, and returns the kinds of outputs that concern its shard.
func (s *scene) decide(d *ledger.Decision) (kinds []OutKind) {
	for _, o := range s.Recalled((&ledger.Record{State: s.led.State}).With(d), s.now) {
		if slices.Contains([]OutKind{Start, Stop, Reassign}, o.Kind) {
			kinds = append(kinds, o.Kind)
		}
	}
	return kinds
}

func (s *scene) beginWithBackup() []OutKind {
	return s.decide(&ledger.Decision{Kind: ledger.Begin, Timeline: s.led.Timeline + 1, Epochs: []uint64{s.led.N + 1},
		Placement: ledger.PlaceWithBackups([]ledger.Server{primary}, []ledger.Server{backup})})
}

// The replica that survives a failover keeps running until the next timeline, and the other one stops.
func TestReplicasFollowFailovers(t *testing.T) {
	for _, me := range []ledger.Server{primary, backup} {
		for _, failed := range []ledger.Server{primary, backup} {
			s := newScene(t, me.Node, nil)
			got := s.beginWithBackup()
			got = append(got, s.decide(s.led.FailoverOf(ledger.Failure{}, func(_ int, on ledger.Server) bool { return on == failed }))...)
			got = append(got, s.beginWithBackup()...)
			want := []OutKind{Start, Reassign, Stop, Start}
			if me == failed {
				want = []OutKind{Start, Stop, Start}
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s, when %s fails: outputs %v, want %v", me.Node, failed.Node, got, want)
			}
		}
	}
}

func TestFinishedJobHasNoBackups(t *testing.T) {
	for me, want := range map[string]OutKind{primary.Node: Reassign, backup.Node: Stop} {
		s := newScene(t, me, nil)
		s.beginWithBackup()
		if got := s.decide(&ledger.Decision{Kind: ledger.Finish}); !slices.Equal(got, []OutKind{want}) {
			t.Errorf("%s: outputs %v", me, got)
		}
	}
}

// The backup writes the second copy of a checkpoint, so a server fetches one only once the shard has no backup.
func TestBackupsReplaceCopies(t *testing.T) {
	pending := ledger.Part{Cut: ledger.CheckpointID{Timeline: 2, Step: 20}}
	s := newScene(t, backup.Node, map[string]roster.Files{primary.Node: {{Part: pending}}})
	s.beginWithBackup()
	if s.pass(3 * time.Second); len(s.took(Fetch)) > 0 {
		t.Error("the backup's server fetches the file that it is writing")
	}
	s.decide(s.led.FailoverOf(ledger.Failure{}, func(_ int, on ledger.Server) bool { return on == backup }))
	if s.pass(time.Second); len(s.took(Fetch)) != 1 {
		t.Error("no copy is made of a shard without a backup")
	}
}
