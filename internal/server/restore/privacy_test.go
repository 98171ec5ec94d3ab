package restore

import (
	"testing"

	"tributary/internal/core/ledger"
	"tributary/internal/core/privacy"
	"tributary/internal/core/protocol"
)

// Rounds can commit before the journal has them, so a running job is charged up to its next checkpoint.
func TestRecordChargesUpToTheNextCheckpoint(t *testing.T) {
	terms := &protocol.Terms{Job: "a", Shards: 1, Ranks: 2, Steps: 50, CutEvery: 5, Privacy: &privacy.Plan{Settings: privacy.Settings{Clients: 2}}}
	for next, want := range map[uint64]uint64{7: 15, 10: 15, 12: 15, 15: 20} {
		led := ledger.State{N: 9, Timeline: 2, Next: next, Spent: &privacy.Spent{Rounds: next}}
		rec, err := Record(terms, []Holding{{Node: "ps", Decided: led, Files: files(0, cut(2, 10))}}, 100)
		if err != nil {
			t.Fatal(err)
		}
		if got := rec.Sum().Spent.Charged(); got != want {
			t.Errorf("a journal at round %d is charged %d rounds, want %d", next, got, want)
		}
	}
}

func TestRecordKeepsThePrivacyBudget(t *testing.T) {
	terms := &protocol.Terms{Job: "a", Shards: 1, Ranks: 2, Steps: 50, Privacy: &privacy.Plan{Settings: privacy.Settings{Clients: 2}}}
	journal := func(n, next, charged uint64, open bool) ledger.State {
		return ledger.State{N: n, Timeline: 2, Next: next, Open: open, Spent: &privacy.Spent{Rounds: charged, Invited: []uint32{3}}}
	}
	for name, c := range map[string]struct {
		journals []ledger.State
		rounds   uint64
		invited  uint32
	}{
		"rounds after the checkpoint": {[]ledger.State{journal(5, 9, 14, false), journal(9, 12, 17, false)}, 17, 3},
		"an open round":               {[]ledger.State{journal(9, 12, 17, true)}, 18, 4},
		"a journal that lags":         {[]ledger.State{journal(5, 7, 12, false)}, 15, 6},
		"a lost journal":              {[]ledger.State{{}}, 10, 10},
	} {
		var all []Holding
		for _, led := range c.journals {
			all = append(all, Holding{Node: "ps", Decided: led, Files: files(0, cut(2, 10))})
		}
		rec, err := Record(terms, all, 100)
		if err != nil {
			t.Fatal(err)
		}
		if got := rec.Sum().Spent; got.Charged() != c.rounds || got.Invited[0] != c.invited {
			t.Errorf("%s: %+v, want %d rounds and %d invitations", name, got, c.rounds, c.invited)
		}
	}
}
