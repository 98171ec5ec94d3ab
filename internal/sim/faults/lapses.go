package faults

import (
	"fmt"
	"io"
	"time"

	"tributary/internal/core/ledger"
	"tributary/job"
)

// A lapse is a time in which a site's training fails or the site is silent, after which the same process continues.

// siteRound identifies the work of one site in one round.
type siteRound struct {
	site string
	step uint64
}

// lapse may begin a lapse of a site that is about to train. It reports whether it has taken over the training.
func (x *worker) lapse() bool {
	w, p := x.w, &x.w.plan
	x.gaveUp = false
	if !p.Study.Lapses {
		return false
	}
	id := siteRound{x.name, x.todo.Step}
	alone := w.study.trained != nil
	if w.study.trained[id] {
		w.fail("%s trains round %d twice", x.name, id.step+1)
	}
	// Without other faults, the first round is spared, because a site that has never delivered does not try again.
	lapses := x.begun.try == 0 && (!alone || id.step > 0) && w.chance(0.08)
	silent := lapses && (!p.repeatsFailedRounds() || w.chance(0.5))
	if alone && !(silent && p.Tickets > 0) { // A silent site loses its turn to push, and may train again.
		w.study.trained[id] = true
	}
	if !lapses {
		return false
	}
	if timeout := time.Duration(w.pipe.Spec.Timeouts.Worker); silent {
		x.pause(w.between(timeout, 3*timeout))
		return false
	}
	x.failUntil(w.now + w.between(time.Millisecond, 6*time.Second))
	return true
}

// failUntil makes the site's training fail until the given time, and tries again as the session says.
func (x *worker) failUntil(end time.Duration) {
	if x.w.now >= end {
		x.w.counts.Retrained++
		x.pushPrefixes()
		return
	}
	x.w.log(x.name, "fails to train", x.todo.Step)
	x.sendAll(x.session.Fail(&x.todo, "raised OSError", x.clock()))
	var await func()
	await = func() {
		switch wait, again := x.session.Retry(x.clock()); {
		case !again:
			x.gaveUp = true
			x.w.study.gaveUp[x.name] = true
			x.pushPrefixes()
		case wait > 0:
			x.after(workerTick, await)
		default:
			x.failUntil(end)
		}
	}
	x.after(workerTick, await)
}

// checkLapses checks that lapses alone make no site train a round twice, in a variant of the job that needs all sites.
func checkLapses(p Plan, trace io.Writer) error {
	p = p.withoutFaults()
	if p.Secure {
		p.Workers = p.Clients
	}
	p.Study.Lapses = true
	p.Clients, p.Ranks, p.MinAvailable = p.Workers, p.Workers, p.Workers
	p.Nulls, p.Invite = 0, 1
	if p.Waits.Impatient() {
		p.Waits = job.Default().Closing
		p.Waits.Quorum = p.Workers
	}
	w, err := newWorld(p, nil, trace)
	if err != nil {
		return err
	}
	w.study.trained = map[siteRound]bool{}
	w.printf("the same job with only lapses of its sites")
	w.begin()
	if w.run(); w.fault == "" {
		w.audit.end()
	}
	if w.fault != "" {
		return fmt.Errorf("with only lapses: %s", w.fault)
	}
	return nil
}

// keepsFinishedRounds checks that a study with a checkpoint per round has at most one finished round that a rollback
// would undo, unless a checkpoint has been overdue for long. led is the state before decision d.
func (a *audit) keepsFinishedRounds(led *ledger.State, d *ledger.Decision) {
	w := a.w
	if d.Kind != ledger.Close || w.plan.MinAvailable == 0 || w.plan.CutEvery != 1 {
		return
	}
	covered := led.SavedSteps()
	if !w.plan.Secure && !w.plan.isPrivate() { // Rounds without an update need no checkpoint.
		covered += uint64(led.Study.Empty)
	}
	if overdue := w.now-w.study.closed > 20*time.Second; covered < d.Step && !overdue {
		w.fail("round %d commits before round %d is saved", d.Step+1, d.Step)
	}
	w.study.closed = w.now
}
