package faults

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"tributary/internal/client"
	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/server/coord"
)

// Study describes what happens in a federated job with registered clients (sites): whether a steering process chooses
// each round's clients, and whether sites fail or are removed.
type Study struct {
	Steered bool
	StopAt  uint64 // the round after which the steering process ends the job; 0: none
	Fails   uint64 // the round from which all sites fail to train, until the job gets a new timeline; 0: none
	Removes bool   // an operator removes a site
	Broken  bool   // one site fails in every round, until the job gets a new timeline
	Lapses  bool   // single sites fail or are silent for a while
}

// study is the state of the simulated steering process and operator.
type study struct {
	reply    *round.Reply
	absent   time.Duration   // the time until which the steering process is down
	answered map[string]bool // the IDs of the coordinator's questions that the steering process has answered
	empty    int             // the rounds in a row in which all sites failed
	failing  map[int]int     // by client, the rounds in a row in which it has failed
	banned   *workerNode
	gaveUp   map[string]bool    // the sites that have answered without an update after a lapse
	trained  map[siteRound]bool // nil unless lapses are the only faults
	closed   time.Duration      // when the last round committed
}

func (p *Plan) drawStudy(d *dice) {
	if p.MinAvailable == 0 {
		return
	}
	if p.Study.Steered = d.chance(0.5); p.Study.Steered && d.chance(0.4) {
		p.Study.StopAt = uint64(d.pick(1, int(p.Steps)))
	}
	if d.chance(0.25) && !p.isPrivate() {
		p.Study.Fails = uint64(d.pick(1, int(p.Steps)))
	}
	if d.chance(0.5) && p.Operator.Commands == 0 {
		// Turn rank states off: their audit cannot follow a removed site's client ID to its next holder.
		p.Study.Removes, p.RankState = true, false
	}
	p.Study.Lapses = d.chance(0.5) && !p.isPrivate()
}

// fails reports whether every site fails to train for a step of a timeline.
func (p *Plan) fails(timeline, step uint64) bool {
	return p.Study.Fails > 0 && timeline == 1 && step+1 >= p.Study.Fails
}

// mayBeNull reports whether contributions to a step may be made null at random. A federated job halts after too many
// empty rounds in a row, and would again after each resume, so its last and every MaxEmpty-th step get no nulls.
func (p *Plan) mayBeNull(step uint64) bool {
	return p.Clients == 0 || step%round.MaxEmpty != 0 && step+1 < p.Steps
}

func (w *world) beginStudy() {
	w.study.gaveUp = map[string]bool{}
	if w.plan.Study.Steered {
		w.study.answered = map[string]bool{}
		w.steer()
	}
	if w.plan.Study.Removes {
		w.after(w.between(0, 3*time.Second), w.removeSite)
	}
}

// steer polls the coordinator for questions as a steering process does. Simulated crashes lose its last reply.
func (w *world) steer() {
	s := &w.study
	if w.bad(0.01) {
		s.reply, s.absent = nil, w.now+w.between(0, 8*time.Second)
	}
	if reply := s.reply; w.now >= s.absent {
		w.ask(func(c *coord.Coordinator, now time.Duration) []coord.Out {
			outs, q, err := c.RequestSteer(reply, now)
			if err != nil {
				w.fail("the steering process is refused: %v", err)
			} else if q != nil {
				s.reply = w.answerQuestion(q, c.Ledger())
			}
			return outs
		})
	}
	w.after(w.between(time.Millisecond, 100*time.Millisecond), w.steer)
}

// answerQuestion returns the steering process's reply to q. If q is about a finished round, it first checks that q has
// the report of every client whose update was included. Otherwise it usually chooses the next round's clients.
func (w *world) answerQuestion(q *round.Question, led *ledger.State) *round.Reply {
	p, r := &w.plan, &round.Reply{ID: q.ID}
	w.study.answered[q.ID] = true
	if q.Clients == nil {
		for _, closed := range led.Closed {
			for rank, m := range closed.Ranks {
				who := closed.Round.Client(rank)
				sound := m.Worker != "" && p.Nulls == 0 && p.Study.Fails == 0 && !p.Study.Broken && !p.isPrivate() && !w.study.gaveUp[m.Worker]
				if got := q.Fit[who].Examples; sound && got != float64(1+who%3) || p.isPrivate() && got != 0 {
					w.fail("the question about round %d has %v examples of client %d", q.Round, got, who)
				}
			}
		}
		r.Stop = q.Round == p.Study.StopAt
		return r
	}
	choice := round.Choice{}
	for i := range min(len(q.Clients), w.pipe.Ranks) {
		who := q.Clients[(i+int(q.Round))%len(q.Clients)]
		choice[who] = json.RawMessage(configOf(q.Round, who))
	}
	if q.Round%4 != 0 && !p.Secure && choice.Check(w.pipe.Ranks, w.pipe.Spec.StragglerPolicy(), p.isPrivate()) == nil {
		r.Choice = choice
	}
	return r
}

func configOf(round uint64, client int) string { return fmt.Sprintf(`{"for":[%d,%d]}`, round, client) }

// ownConfig checks that a site gets no settings that were meant for another site or round.
func (a *audit) ownConfig(x *worker, work *client.Work) {
	if work.Config != "" && work.Config != configOf(work.Update, work.Clients[0]) {
		a.w.fail("%s gets the config %s in round %d", x.name, work.Config, work.Update)
	}
}

// auditStudy checks decision d, given the state led before it. A steered round may open only with the steering
// process's consent, and the job must halt instead of committing round.MaxEmpty rounds in a row without an update.
func (a *audit) auditStudy(led *ledger.State, d *ledger.Decision) {
	w, s, p := a.w, &a.w.study, &a.w.plan
	a.keepsFinishedRounds(led, d)
	a.auditAllSites(led, d)
	switch d.Kind {
	case ledger.Begin:
		s.empty = 0
	case ledger.Steer:
		w.counts.Steered++
	case ledger.Open:
		after := fmt.Sprintf("%d/%d", led.Timeline, d.Step)
		if p.Study.Steered && (!s.answered[fmt.Sprintf("%s/%d", after, d.Round.Try)] || d.Step > led.Base.Step && (!s.answered[after] || d.Step == p.Study.StopAt)) {
			w.fail("round %d opens without the consent of the steering process", d.Step+1)
		}
	case ledger.Close:
		failed := !slices.ContainsFunc(d.Pulled, func(version uint64) bool { return !p.fails(d.Timeline, version) }) && p.fails(d.Timeline, d.Step)
		// Jobs with tickets are exempt: a new coordinator lacks the reports of updates that were already summed.
		if s.empty++; !failed || p.Tickets > 0 {
			s.empty = 0
		} else if s.empty >= round.MaxEmpty {
			w.fail("%d rounds in a row without an update count as progress", s.empty)
		}
	}
}

// hadNoUpdates reports whether the job has halted because its sites failed or were late, as its plan allows.
func (w *world) hadNoUpdates() bool {
	p := &w.plan
	return w.auth.led.Halted && strings.Contains(w.auth.led.Reason, "had no update") && (p.Study.Fails > 0 || p.Study.Broken || p.Nulls > 0 && (p.Waits.MaxLag > 0 || p.isPrivate()) ||
		p.isPrivate() && (p.Waits.Deadline > 0 || p.MinAvailable > 0))
}

// removeSite removes a random site from the job. If the job can spare the site, it is banned for good. Otherwise its
// processes are killed as if their credentials were revoked, and the site registers again after the removal.
func (w *world) removeSite() {
	n := w.workers[w.intn(w.plan.Workers)]
	ban := w.pipe.Registration.MinAvailable < w.plan.Workers && (!w.plan.AllSites || w.auth.led.Study.TookPart > 0)
	if !slices.Contains(w.auth.led.Clients, n.name) {
		w.after(w.between(0, time.Second), w.removeSite)
		return
	}
	if ban {
		w.study.banned = n
	} else {
		for n.away = true; len(n.procs) > 0; {
			n.procs[0].crash()
		}
	}
	w.counts.Removed++
	w.await(func() bool { return w.auth.led.Finished || !slices.Contains(w.auth.led.Clients, n.name) }, func(c *coord.Coordinator, now time.Duration) []coord.Out {
		outs, _, _ := c.RequestRemove(n.name, ban, now) // The job may have finished.
		return outs
	}, w.recallWorkers)
}
