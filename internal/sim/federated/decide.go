package federated

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/privacy"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
	"tributary/job"
)

// decided is a round whose members are fixed: it says which clients' updates will be aggregated.
type decided struct {
	*watch.Round
	open  *ledger.Round
	lines []*ledger.Decision // the decisions since the previous round; the last one commits this round
	// The field digest is a hash of the parameters after the round. In a replay, the field want is the hash that the
	// original run recorded. Each is empty if unknown.
	want, digest string
	served       []float32 // the parameters after the round; nil if it has failed
}

// counted returns the places of the clients whose updates count. A place is an index into the round's list of clients.
func (d *decided) counted() (places []int) {
	for i := range d.Clients {
		if d.Clients[i].Outcome == watch.Counted {
			places = append(places, i)
		}
	}
	return places
}

// on returns the version of the parameters that the client d.Clients[place] trains on. That is the version at the
// client's invitation, unless the round's commit decision records that the client pulled a later one.
func (d *decided) on(place int) uint64 {
	if end := d.lines[len(d.lines)-1]; end.Pulled != nil {
		return end.Pulled[place]
	}
	return d.open.AskedFor(place)
}

// decider determines the outcome of each round. If next returns an error, its result holds only the decisions that were
// made before the error.
type decider interface {
	next() (*decided, error)
}

// clock is the coordinator of a simulation in virtual time. It chooses the members of rounds as a cluster does. Only
// the clients that a round would count are trained. If it rejects some of their updates, it waits for further clients.
type clock struct {
	led     ledger.State
	members *round.Members
	who     latency
	now     time.Duration
	comes   []coming      // the pending arrivals, indexed like the open round's list of clients
	privacy *privacy.Plan // nil unless the job is private
	cohorts round.Cohorts
	absent  map[int]bool
	invited int // the number of clients that a round invites
	// deadline, if set, knows the real sites that are gone.
	deadline *siteDeadline
	// choose, if set, selects the clients that train in the round at a step. The argument try counts the round's
	// retries.
	choose func(step, try uint64) (round.Choice, error)
	// train, if set, finds the outcomes of the clients that a round is about to count.
	train func(*decided) error
}

// coming is an invited client whose update has not arrived yet.
type coming struct {
	asked, at time.Duration
	fails     bool
	lot       uint64 // a random number that orders clients that arrive at the same time, lowest first
}

func newClock(s *job.Spec, who latency) *clock {
	c := &clock{who: who}
	c.enter(period{Spec: s})
	return c
}

// enter makes the next rounds follow the settings and the clients of a period.
func (c *clock) enter(p period) {
	s := p.Spec
	c.privacy, _ = s.PrivacyPlan() // This cannot fail, because compiling the job has validated its settings.
	c.absent = p.Absent
	c.invited = p.present().Places()
	if s.Cohorts() == c.cohorts {
		return
	}
	// Only a run whose rounds wait for all clients can get more of them, so no late client is forgotten here.
	c.cohorts = s.Cohorts()
	c.comes = make([]coming, s.Places())
	c.members = round.NewMembers(s.StragglerPolicy(), c.cohorts, s.Places(), &c.led, nil, c.now)
}

// next opens the next round and runs it in virtual time. It retries a round that fails, until the round commits or the
// job halts.
func (c *clock) next() (*decided, error) {
	d := &decided{}
	decide := func(x *ledger.Decision) {
		was := c.led
		x.N, x.Timeline = was.N+1, 1
		c.led.Apply(x)
		c.members.Decided(x, &was, c.now)
		d.lines = append(d.lines, x)
	}
	if c.led.N == 0 {
		decide(&ledger.Decision{Kind: ledger.Begin, Epochs: []uint64{1}})
	}
	for !c.led.Halted {
		var choice round.Choice
		if c.choose != nil {
			var err error
			if choice, err = c.choose(c.led.Next, c.members.NextTry()); err != nil {
				return &decided{}, err // The decisions in d are dropped, because a resumed run makes them again.
			}
		}
		decide(c.opening(choice))
		verdict, err := c.waitForUpdates()
		if err != nil {
			return &decided{}, err
		}
		if verdict == round.Closes {
			d.open, d.Round = c.led.Round, c.outcomes(c.led.Round)
			decide(c.withRejected(c.members.Close(d.open.AskedFor)))
			if d.Privacy = c.privacy.Report(c.led.Spent); d.Privacy != nil {
				d.Privacy.Simulated = true
			}
			return d, nil
		}
		decide(c.withRejected(c.members.Abort()))
	}
	return d, errors.New(c.led.Reason)
}

// opening returns the decision that opens the next round, and schedules the arrival of each newly invited client.
func (c *clock) opening(choice round.Choice) *ledger.Decision {
	var d *ledger.Decision
	if c.privacy != nil {
		d = c.members.PrivateOpening(c.privacy.Sample(privacy.SimulationKey(c.who.seed), c.led.Next+1))
	} else if choice != nil {
		d = c.members.ChosenOpening(choice)
	} else {
		d = c.members.OpeningWithout(c.deadline.passedOver(c.absent, c.invited), c.invited, c.invited)
	}
	for place, client := range d.Round.Clients {
		d.Ranks = append(d.Ranks, ledger.Member{Worker: server, Incarnation: 1})
		if !d.Round.Lags(place) {
			took, ok, lot := c.who.of(client, d.Step, d.Round.Try)
			c.comes[place] = coming{c.now, c.now + took, !ok, lot}
		}
	}
	return d
}

// waitForUpdates advances the virtual time until the round has failed, or can commit with updates that are all valid.
func (c *clock) waitForUpdates() (round.Verdict, error) {
	for r := c.led.Round; ; {
		if verdict := c.wait(); verdict != round.Closes || c.train == nil {
			return verdict, nil
		}
		draft := &decided{Round: c.outcomes(r), open: r, lines: []*ledger.Decision{c.members.Close(r.AskedFor)}}
		places, valid := draft.counted(), true
		if err := c.train(draft); err != nil {
			return round.Fails, err
		}
		for _, place := range places {
			switch outcome := draft.Clients[place].Outcome; {
			case outcome == watch.TooLate: // A real site has missed the deadline.
				c.members.Drop(place)
			case outcome != watch.Counted && c.members.Failure(place) == "":
				c.members.Fail(place, outcome, c.now)
				valid = false
			}
		}
		if valid {
			return round.Closes, nil
		}
	}
}

// withRejected adds the clients whose updates were rejected to d, which ends the open round, and returns d.
func (c *clock) withRejected(d *ledger.Decision) *ledger.Decision {
	for place := range c.led.Round.Clients {
		if c.members.Failure(place) != "" {
			d.Rejected = append(d.Rejected, place)
		}
	}
	return d
}

// wait advances the virtual time until the round has ended.
func (c *clock) wait() round.Verdict {
	order := make([]int, len(c.led.Round.Clients))
	for place := range order {
		order[place] = place
	}
	slices.SortFunc(order, func(a, b int) int {
		x, y := &c.comes[a], &c.comes[b]
		return cmp.Or(cmp.Compare(x.at, y.at), cmp.Compare(x.lot, y.lot), a-b)
	})
	for {
		verdict := c.members.Due(c.now)
		if verdict != round.Waits {
			return verdict
		}
		at, ok := c.members.At()
		if ok && at > c.now && (len(order) == 0 || at < c.comes[order[0]].at) {
			c.now = at
			continue
		}
		// The list order is not empty here, or Due would have ended the round. A straggler from the previous round may
		// have an arrival time in the past, and then arrives now.
		place := order[0]
		order = order[1:]
		if c.now = max(c.now, c.comes[place].at); c.comes[place].fails {
			c.members.Lose(place)
		} else {
			c.members.Arrive(place, c.now)
		}
	}
}

// outcomes returns the outcome of every invited client in a round that commits.
func (c *clock) outcomes(r *ledger.Round) *watch.Round {
	out := &watch.Round{Round: r.Step + 1, Voids: r.Try, Time: c.now.Seconds(), Clients: make([]watch.Drawn, len(r.Clients))}
	for place, client := range r.Clients {
		x, way := &out.Clients[place], &c.comes[place]
		x.Client = client
		if r.Lags(place) {
			x.Asked = r.Asked[place] + 1
		}
		if way.at <= c.now {
			x.Took = (way.at - way.asked).Seconds()
		}
		switch {
		case c.members.Counts(place):
			x.Outcome = watch.Counted
		case c.members.Stays(place, r.Step+1):
			x.Outcome = watch.Expected
		case way.fails && way.at <= c.now:
			x.Outcome = watch.Failed
		default:
			x.Outcome = watch.TooLate
		}
	}
	return out
}

// server is the name of the worker that serves all clients of a simulation.
const server = "simulation"
