package coord

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/ledger"
	"tributary/protocol"
	"tributary/watch"
)

// learner is what is known of a learner's process.
type learner struct {
	run            uint64 // its first incarnation
	pace           protocol.Pace
	stepped        time.Duration // when it last told of a new inner step
	counted        float64       // inner steps, as this coordinator saw them count
	missed, streak uint64        // rounds: in all, and since its last one
	dropped        uint64        // updates that shards refused
	droppedIn      uint64        // round of the last one, + 1
	whyDropped     string
}

// tally are inner steps: those that counted, and those that there was time for.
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

// add counts a learner. Steps that are not decided yet are lost unless it trains on.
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

// drop counts a refused update once, though several of its chunks may be refused.
func (x *learner) drop(round uint64, why string) {
	if x.droppedIn != round+1 {
		x.dropped, x.droppedIn, x.whyDropped = x.dropped+1, round+1, why
	}
}

// count notes which learners a round has closed with.
func (l *learners) count(d *ledger.Decision) {
	for _, name := range slices.Sorted(maps.Keys(l.known)) {
		x := l.known[name]
		switch i := slices.Index(d.Ranks, ledger.Member{Worker: name, Incarnation: x.run}); {
		case i >= 0 && i < len(d.Updates):
			x.counted += float64(d.Updates[i].Steps) / float64(l.c.cfg.Phases)
			x.streak, x.whyDropped = 0, ""
		case l.c.workers[name] == nil && x.streak >= l.c.cfg.Phases:
			l.forget(name)
		default:
			x.missed++
			x.streak++
		}
	}
}

// describe adds the learners to a status.
func (l *learners) describe(s *watch.Status) {
	all := l.former
	for _, name := range slices.Sorted(maps.Keys(l.known)) {
		x := l.known[name]
		if all.add(x, l.c.lives(name)); !l.c.lives(name) {
			continue
		}
		p := &x.pace
		s.Learners = append(s.Learners, watch.Learner{Name: name, Tokens: ratio(p.Tokens, p.Seconds), Up: ratio(p.Sent, p.Seconds), Down: ratio(p.Received, p.Seconds),
			Counted: ratio(p.Counted, p.Counted+p.Lost), Missed: x.missed, Dropped: x.dropped, Why: l.why(name, x), Absent: x.streak > 2*l.c.cfg.Phases})
	}
	s.Goodput = ratio(all.counted, all.possible)
}

// why says why a learner has missed the last rounds; "" if it has not.
func (l *learners) why(name string, x *learner) string {
	if x.streak < 2 {
		return ""
	}
	cfg, p := &l.c.cfg, &x.pace
	text, interval := fmt.Sprintf("%s was in none of the last %d rounds: ", name, x.streak), l.calls.Cycle().Seconds()/float64(cfg.Phases)
	switch {
	case x.whyDropped != "":
		return text + "its update was dropped: " + x.whyDropped
	case !l.c.holds(name):
		return text + fmt.Sprintf("all %d streams are with other learners; a job with more ranks takes more", cfg.Ranks)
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

// waiting names what an overdue round lacks.
func (l *learners) waiting(now time.Duration) *watch.Wait {
	if quiet := l.c.quietShards(now); len(quiet) > 0 {
		return l.c.forServers(quiet, now)
	}
	live, names := l.attendees()
	have, quorum, waited := len(l.arrived()), l.calls.Quorum(live), l.calls.Waited(now)
	if waited == 0 {
		return l.forSteps(names, now)
	}
	if have >= quorum || l.calls.Called() == l.c.led.Next+1 && waited < max(longStep, l.calls.Cycle()) {
		return nil
	}
	var missing []string
	for i, a := range live {
		if !a.Arrived {
			missing = append(missing, names[i])
		}
	}
	return &watch.Wait{Kind: watch.ForWorker, Names: missing, Seconds: waited.Seconds(), Text: watch.List(missing),
		Hint: fmt.Sprintf("Round %d has %d updates and needs %d.", l.c.led.Next+1, have, quorum)}
}

// forSteps names the learners if all of them have stopped making inner steps, so that nobody calls a round.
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
		Hint: "Their processes live; check that their loops still call the inner optimizer."}
}
