package coord

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/watch"
)

// learner holds the coordinator's statistics about one learner process.
type learner struct {
	run            uint64 // its first incarnation
	pace           protocol.Pace
	stepped        time.Duration // when it last reported a new inner step
	counted        float64       // inner steps that this coordinator saw contribute to the model
	missed, streak uint64        // rounds missed in total, and in a row
	dropped        uint64        // updates that shards rejected
	droppedIn      uint64        // the round of the last rejected update, plus 1
	whyDropped     string
}

// tally sums inner steps for the goodput: those that contributed to the model, and those that the learners had time
// for.
type tally struct{ counted, possible float64 }

func (l *learners) learner(name string, run uint64) *learner {
	if x := l.known[name]; x == nil || x.run < run {
		l.forget(name)
		l.known[name] = &learner{run: run}
	}
	return l.known[name]
}

func (l *learners) forget(name string) {
	if x := l.known[name]; x != nil {
		l.former.add(x, false)
		delete(l.known, name)
	}
}

// add adds learner x's inner steps to the tally. If it no longer trains, its undecided steps count as lost.
func (t *tally) add(x *learner, trains bool) {
	p := &x.pace
	counted, made := p.Counted, p.Counted+p.Lost
	if !trains {
		counted = max(counted, x.counted)
		made = max(counted, p.Steps)
	}
	t.counted += counted
	t.possible += made * max(1, ratio(p.Seconds, p.Busy))
}

func ratio(a, b float64) float64 {
	if b == 0 {
		return 0
	}
	return a / b
}

func (x *learner) needs() time.Duration {
	return time.Duration(min(x.pace.Step+x.pace.Upload, 1e6) * float64(time.Second))
}

// drop records that the learner's update for a round was rejected. It counts once per round, even if several chunks are
// rejected.
func (x *learner) drop(round uint64, why string) {
	if x.droppedIn != round+1 {
		x.dropped = x.dropped + 1
		x.droppedIn = round + 1
		x.whyDropped = why
	}
}

// count updates each learner's counted steps and missed rounds after d has closed a round, and forgets learners that
// are gone.
func (l *learners) count(d *ledger.Decision) {
	for _, name := range slices.Sorted(maps.Keys(l.known)) {
		x := l.known[name]
		switch i := slices.Index(d.Ranks, ledger.Member{Worker: name, Incarnation: x.run}); {
		case i >= 0 && i < len(d.Updates):
			x.counted += float64(d.Updates[i].Steps) / float64(l.cfg.Phases)
			x.streak = 0
			x.whyDropped = ""
		case l.workers.byName[name] == nil && x.streak >= l.cfg.Phases:
			l.forget(name)
		default:
			x.missed++
			x.streak++
		}
	}
}

// describe adds the live learners' statistics and the job's goodput to s.
func (l *learners) describe(s *watch.Status) {
	all := l.former
	for _, name := range slices.Sorted(maps.Keys(l.known)) {
		x := l.known[name]
		all.add(x, l.workers.lives(name))
		if !l.workers.lives(name) {
			continue
		}
		p := &x.pace
		s.Learners = append(s.Learners, watch.Learner{Name: name, Tokens: ratio(p.Tokens, p.Seconds),
			Up: ratio(p.Sent, p.Seconds), Down: ratio(p.Received, p.Seconds),
			Counted: ratio(p.Counted, p.Counted+p.Lost), Missed: x.missed, Dropped: x.dropped, Why: l.why(name, x), Absent: x.streak > 2*l.cfg.Phases})
	}
	s.Goodput = ratio(all.counted, all.possible)
}

// why explains why a learner has missed the last two or more rounds. It returns "" if it has not.
func (l *learners) why(name string, x *learner) string {
	if x.streak < 2 {
		return ""
	}
	cfg, p := &l.cfg, &x.pace
	text, interval := fmt.Sprintf("%s was in none of the last %d rounds: ", name, x.streak), l.calls.Cycle().Seconds()/float64(cfg.Phases)
	switch {
	case x.whyDropped != "":
		return text + "its update was dropped: " + x.whyDropped
	case !l.holds(name):
		return text + fmt.Sprintf("other learners have all %d ranks; submit the job with more ranks", cfg.Ranks)
	case p.Upload > max(p.Step, interval/2):
		advice := "use encoding int4 or more fragments"
		if cfg.Push == wire.Int4 {
			advice = "use more fragments or a larger every"
		}
		return text + fmt.Sprintf("a fragment takes %s at %s; %s", seconds(p.Upload), watch.ByteRate(float64(cfg.FragmentBytes(0, cfg.Push))/p.Upload), advice)
	case p.Step > interval/2:
		return text + fmt.Sprintf("an inner step takes %s, and a round %s; use a larger every", seconds(p.Step), seconds(interval))
	}
	return text + "it makes no inner steps, or commits reach it too late; check its loop and its downlink"
}

func seconds(s float64) string {
	if s < 10 {
		return fmt.Sprintf("%.2g s", s)
	}
	return watch.Span(s)
}

// waiting returns the learners that block an overdue round, or nil if the round is not blocked.
func (l *learners) waiting(now time.Duration) *watch.Wait {
	live, names := l.attendees()
	have, quorum, waited := len(l.arrived()), l.calls.Quorum(live), l.calls.Waited(now)
	if waited == 0 {
		return l.forSteps(names, now)
	}
	if have >= quorum || l.calls.Called() == l.led.Next+1 && waited < max(longStep, l.calls.Cycle()) {
		return nil
	}
	var missing []string
	for i, a := range live {
		if !a.Arrived {
			missing = append(missing, names[i])
		}
	}
	return &watch.Wait{Kind: watch.ForWorker, Names: missing, Seconds: waited.Seconds(), Text: watch.List(missing),
		Hint: fmt.Sprintf("Round %d has %d updates and needs %d.", l.led.Next+1, have, quorum)}
}

// forSteps returns a wait for the named learners if all of them have stopped making inner steps, so that none starts a
// round. Otherwise it returns nil.
func (l *learners) forSteps(names []string, now time.Duration) *watch.Wait {
	var last time.Duration
	for _, name := range names {
		x := l.known[name]
		if x == nil || (now-x.stepped).Seconds() < max(longStep.Seconds(), longStepTimes*x.pace.Step) {
			return nil
		}
		last = max(last, x.stepped)
	}
	if len(names) == 0 {
		return nil
	}
	return &watch.Wait{Kind: watch.ForWorker, Names: names, Seconds: (now - last).Seconds(), Text: "inner steps of " + watch.List(names),
		Hint: "Their processes are alive; check that their loops still call the inner optimizer."}
}
