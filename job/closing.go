package job

import (
	"math"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/optim"
)

// Closing is the straggler policy: it sets when a step or round commits without all contributions. By default it waits
// for all.
type Closing struct {
	Quorum   int      `json:"quorum" yaml:"quorum"`     // fewest contributions with which a step commits; 0: all
	Grace    Duration `json:"grace" yaml:"grace"`       // extra wait after the quorum; 0: until the deadline
	Deadline Duration `json:"deadline" yaml:"deadline"` // longest duration of a step; 0: no limit
	Spread   float64  `json:"spread" yaml:"spread"`     // adapts the deadline to how long contributions take
	Late     string   `json:"late" yaml:"late"`         // LateDropped or LateCounts
	MaxLag   uint64   `json:"max_lag" yaml:"max_lag"`   // age in steps after which a late contribution is dropped
}

// The values of [Closing.Late]: a contribution that misses its step is dropped, or counts in the next step.
const (
	LateDropped = "drop"
	LateCounts  = "count" // in the next step
)

// Impatient reports whether a step may commit without the contribution of a worker that is alive but slow.
func (c *Closing) Impatient() bool { return c.Quorum > 0 || c.Deadline > 0 || c.Late == LateCounts }

// isSet reports whether the section changes how long a step waits.
func (c *Closing) isSet() bool { return c.Impatient() || c.Grace != 0 || c.Spread != 0 }

// Chooses reports whether the set of contributions in a step can depend on which workers finish first. It is false if a
// step waits for all invited ranks.
func (s *Spec) Chooses() bool {
	return s.Closing.Impatient() || s.Places() > s.Federated.Trained() && !s.IsPrivate()
}

// Places returns the number of clients that a round invites. It exceeds [Federated.Trained] if the job invites extra
// clients in case some fail. In a private job it is the size of the largest sample.
func (s *Spec) Places() int {
	if p, _ := s.PrivacyPlan(); p != nil { // Validate reports the error.
		return p.Slots
	}
	f := &s.Federated
	return min(f.Clients, int(math.Ceil(float64(f.Trained())*f.Invite)))
}

// Draws reports whether each round of a federated job starts with a coordinator's decision that names its clients. It
// is false if every round waits for all clients, and any worker can train them.
func (s *Spec) Draws() bool {
	return s.IsFederated() && (s.Places() < s.Federated.Clients || s.Chooses() || s.HasRegisteredClients() || s.IsPrivate())
}

// StragglerPolicy returns s.Closing in the form that package round takes.
func (s *Spec) StragglerPolicy() round.StragglerPolicy {
	c := &s.Closing
	return round.StragglerPolicy{Quorum: c.Quorum, Grace: time.Duration(c.Grace), Deadline: time.Duration(c.Deadline), Spread: c.Spread,
		Late: c.Late == LateCounts, MaxLag: c.MaxLag, Enough: s.Federated.Trained()}
}

// Cohorts returns the sampler that selects the clients invited to each round of a federated job.
func (s *Spec) Cohorts() round.Cohorts {
	return round.Cohorts{Seed: s.Seed, Clients: s.Federated.Clients, Places: s.Places()}
}

func (s *Spec) checkClosing(c *checker, rule *optim.Spec) {
	x, all, unit, federated := &s.Closing, s.RankCount(), "ranks", s.Kind() == KindFederated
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
		c.bad("closing.grace", "got %v, but without closing.quorum a step waits for all ranks: want a quorum", time.Duration(x.Grace))
	case x.Spread > 0 && x.Deadline == 0 && !federated:
		c.bad("closing.spread", "changes closing.deadline, which is not set")
	case !federated && x.Quorum == 0:
		c.bad("closing.quorum", "got 0, so that no step closes without all ranks, whatever the deadline: want 1 to %d", all)
	case x.Late == LateCounts && rule != nil && (rule.BesideChanges() || rule.Optional != nil || len(rule.Phases) > 1 || rule.History() > 0):
		c.bad("closing.late", "%s needs gradients made for the step that they count in: want drop", rule.Name)
	case x.Late == LateCounts && s.Encoding.Feedback():
		c.bad("closing.late", "the residual of %s belongs to the next step: want drop, or another encoding.push", s.Encoding.Push)
	}
}

// maxPlaces is the largest number of clients that a round can invite on a cluster.
const maxPlaces = ledger.MaxRanks
