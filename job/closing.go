package job

import (
	"math"
	"time"

	"tributary/ledger"
	"tributary/optim"
	"tributary/round"
)

// Closing says for whom a step or a round waits; by default for everybody.
type Closing struct {
	Quorum   int      `json:"quorum" yaml:"quorum"`     // contributions without which none closes; 0: all
	Grace    Duration `json:"grace" yaml:"grace"`       // wait for more than a quorum; 0: until the deadline
	Deadline Duration `json:"deadline" yaml:"deadline"` // longest time; 0: any
	Spread   float64  `json:"spread" yaml:"spread"`     // makes the deadline follow how long contributions take
	Late     string   `json:"late" yaml:"late"`         // what becomes of those that come too late
	MaxLag   uint64   `json:"max_lag" yaml:"max_lag"`   // steps after which they do not count any more
}

// What becomes of a contribution that comes too late.
const (
	LateDropped = "drop"
	LateCounts  = "count" // in the next step
)

// Impatient reports whether a step may close without a living worker.
func (c *Closing) Impatient() bool { return c.Quorum > 0 || c.Deadline > 0 || c.Late == LateCounts }

// isSet reports whether the section changes how long a step waits.
func (c *Closing) isSet() bool { return c.Impatient() || c.Grace != 0 || c.Spread != 0 }

// Chooses reports whether who is in a step may depend on who is quick: not where all that
// were asked are waited for.
func (s *Spec) Chooses() bool {
	return s.Closing.Impatient() || s.IsFederated() && s.Places() > s.Federated.Trained()
}

// Places is how many clients a round asks: more than it is to count, where some are
// expected to fail.
func (s *Spec) Places() int {
	f := &s.Federated
	return min(f.Clients, int(math.Ceil(float64(f.Trained())*f.Invite)))
}

// Draws reports whether rounds are opened by decisions that say who takes part: not if all
// clients do, and all are waited for.
func (s *Spec) Draws() bool {
	return s.IsFederated() && (s.Places() < s.Federated.Clients || s.Chooses())
}

// Patience is Closing as a gate takes it.
func (s *Spec) Patience() round.Patience {
	c := &s.Closing
	p := round.Patience{Quorum: c.Quorum, Grace: time.Duration(c.Grace), Deadline: time.Duration(c.Deadline), Spread: c.Spread, Late: c.Late == LateCounts, MaxLag: c.MaxLag}
	if s.IsFederated() {
		p.Enough = s.Federated.Trained()
	}
	return p
}

// Cohorts is whom the rounds of a federated job ask.
func (s *Spec) Cohorts() round.Cohorts {
	return round.Cohorts{Seed: s.Seed, Clients: s.Federated.Clients, Places: s.Places()}
}

func (s *Spec) checkClosing(c *checker, rule *optim.Spec) {
	x, all, unit, federated := &s.Closing, s.RankCount(), "ranks", s.IsFederated()
	if federated {
		all, unit = s.Federated.Trained(), "clients that a round counts"
	}
	if x.Quorum < 0 || x.Quorum > all {
		zero := "all"
		if s.HasFragments() {
			zero = "half of the learners"
		}
		c.bad("closing.quorum", "got %d, and there are %d %s: want 0 (%s) to %d", x.Quorum, all, unit, zero, all)
	}
	if x.Grace < 0 || x.Deadline < 0 {
		c.bad("closing.grace", "got %v, and a deadline of %v: want 0s or more", time.Duration(x.Grace), time.Duration(x.Deadline))
	}
	if !(x.Spread >= 0 && x.Spread <= 1000) {
		c.bad("closing.spread", "got %v, want 0 to 1000", x.Spread)
	}
	c.word("closing.late", x.Late, []string{LateDropped, LateCounts})
	if x.MaxLag > maxStaleness {
		c.bad("closing.max_lag", "got %d, want 0 to %d", x.MaxLag, maxStaleness)
	}
	switch {
	case !x.isSet(), s.HasFragments():
		return
	case s.Staleness < 0:
		c.bad("closing", "leave it out: asynchronous jobs (staleness: -1) have no steps that close")
	case x.Grace > 0 && x.Quorum == 0:
		c.bad("closing.grace", "got %v, but without closing.quorum a step waits for everybody: want a quorum", time.Duration(x.Grace))
	case x.Spread > 0 && x.Deadline == 0 && !federated:
		c.bad("closing.spread", "changes closing.deadline, which is not set")
	case !federated && x.Quorum == 0:
		c.bad("closing.quorum", "got 0, so that no step closes without everybody, whatever the deadline: want 1 to %d", all)
	case x.Late == LateCounts && rule != nil && (rule.BesideChanges() || rule.Optional != nil || len(rule.Phases) > 1 || rule.History() > 0):
		c.bad("closing.late", "%s needs contributions made for the step that they count in: want drop", rule.Name)
	case x.Late == LateCounts && s.Encoding.Feedback():
		c.bad("closing.late", "what %s holds back belongs to the next step: want drop, or another encoding.push", s.Encoding.Push)
	}
}

// maxPlaces is how many clients a round asks on a cluster.
const maxPlaces = ledger.MaxRanks
