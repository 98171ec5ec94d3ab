package coord

import (
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/internal/core/round"
)

func (o *office) wantHalt(words ...string) {
	o.t.Helper()
	for _, word := range words {
		if led := o.c.Ledger(); !led.Halted || !strings.Contains(led.Reason, word) {
			o.t.Errorf("halted: %v, because %q; want a halt that names %q", led.Halted, led.Reason, word)
		}
	}
}

func TestFailuresDoNotFillTheQuorum(t *testing.T) {
	o := registry(t, func(c *Config) { c.Patience.Quorum, c.Patience.Deadline = 2, time.Hour })
	o.ready()
	o.sites("a", "b")
	for try := range uint64(round.MaxTries) {
		d := o.opened(0, try)
		o.reportFit(0, 0, d.Ranks[0], 5, "")
		o.reportFit(0, 1, d.Ranks[1], 0, `{"MemoryError":1}`)
	}
	o.wantHalt("quorum of 2", "MemoryError: 1")
	if got := o.c.Ledger().Study.Failed; got != round.MaxTries {
		t.Errorf("%d failures are counted, want %d", got, round.MaxTries)
	}
}

// The failure comes first. With tickets it is counted at once, and a new coordinator knows it only from the record.
func TestFailureTakesNoPlace(t *testing.T) {
	for tickets := range 2 {
		o := registry(t, func(c *Config) {
			c.Registration.FractionTrain, c.Registration.Invite, c.Tickets = 0.5, 2, tickets
		})
		o.ready()
		o.sites("a", "b")
		d := o.opened(0, 0)
		o.reportFit(0, 0, d.Ranks[0], 0, "")
		if tickets > 0 {
			o.restart()
			o.ready()
		}
		if o.c.Ledger().Next != 0 {
			t.Fatalf("%d tickets: the round has committed without an update", tickets)
		}
		o.reportFit(0, 1, d.Ranks[1], 5, "")
		led := o.c.Ledger()
		if led.Next != 1 || led.Study.Failed != 1 || !slices.Equal(led.Study.Contributed, []byte{0b10}) {
			t.Errorf("%d tickets: at round %d with %+v", tickets, led.Next, led.Study)
		}
	}
}

func TestTooManyExamplesHaltTheJob(t *testing.T) {
	for _, inFit := range []bool{true, false} {
		o := registry(t, func(c *Config) { c.Registration.FractionEvaluate, c.EvalEvery = 1, 1 })
		o.ready()
		o.sites("a", "b")
		d := o.opened(0, 0)
		o.reportFit(0, 0, d.Ranks[0], 5, "")
		if inFit {
			o.reportFit(0, 1, d.Ranks[1], 0, `{"`+round.TooManyExamples+`":1}`)
		} else {
			o.reportFit(0, 1, d.Ranks[1], 5, "")
			o.evaluated("b", 1, 1001, "")
		}
		o.wantHalt("site b", "federated.max_examples")
	}
}
