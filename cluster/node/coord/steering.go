package coord

import (
	"fmt"
	"maps"
	"time"

	"tributary/ledger"
	"tributary/measure"
	"tributary/protocol"
	"tributary/round"
	"tributary/watch"
)

// A steered job asks a steering process who trains before each round, and whether to go on after it. The first answer
// becomes part of the Open decision, and the second is a Steer decision. A new coordinator can ask any open question
// again: shard 0 repeats the clients' training reports, and the clients repeat their evaluations.

// steering holds what a coordinator has collected for its steering process, and the reply that is not yet decided.
type steering struct {
	version     uint64                 // the version of the model after the round that the answers are about
	fits        map[int]measure.Answer // by client
	evaluations map[int]measure.Answer // by client
	reply       *round.Reply
	seen        time.Duration // when the steering process last polled; 0: never
	asking      string        // the ID of the open question
	since       time.Duration // when that question arose
}

// steeringTimeout is the silence after which the steering process counts as missing. It polls at least once a second.
const steeringTimeout = 4 * time.Second

// review starts to collect the answers about the round that produces the given version.
func (s *steering) review(version uint64) {
	s.version, s.fits, s.evaluations = version, map[int]measure.Answer{}, nil
}

func (s staged) answer() measure.Answer { return measure.DecodeAnswer(s.examples, s.loss, s.metrics) }

// closedRound returns the round that the job has closed last. ok is false if that was in an earlier timeline.
func (x *clients) closedRound() (last ledger.Closed, ok bool) {
	if n := len(x.c.led.Closed); n > 0 && x.c.led.Closed[n-1].Round != nil {
		return x.c.led.Closed[n-1], true
	}
	return last, false
}

// noteFit keeps the report of rank's training at step, if it counted in the round that awaits an answer. x may be nil.
func (x *clients) noteFit(rank int, step uint64, made staged) {
	if x == nil || !x.unanswered() || x.steering.version != step+1 {
		return
	}
	if last, ok := x.closedRound(); ok && last.Step == step && rank < len(last.Ranks) && last.Ranks[rank] == made.by && made.by.Worker != "" {
		x.steering.fits[last.Round.Client(rank)] = made.answer()
	}
}

// unanswered reports whether the job waits for the answer about its last round.
func (x *clients) unanswered() bool { return x.c.cfg.Steered && x.c.led.Study.Unanswered }

// awaitsAnswer reports whether the checkpoint at step must wait for the answer about its round, whose metrics would not
// survive a rollback. A job without a steering process can still stop.
func (x *clients) awaitsAnswer(step uint64) bool {
	return x.unanswered() && step == x.c.led.Next && (!x.c.led.Stopped || x.steeringAlive(x.c.awake))
}

func (x *clients) steeringAlive(now time.Duration) bool {
	return now-max(x.steering.seen, x.c.started) < steeringTimeout
}

// tickSteering collects again what a previous coordinator knew about the unanswered round, and finishes the job if the
// steering process has said so.
func (x *clients) tickSteering(now time.Duration) {
	c, s := x.c, &x.steering
	if x.unanswered() && s.version != c.led.Next {
		if s.review(c.led.Next); len(c.led.Evaluators) > 0 {
			x.evaluation = &evaluation{round: &watch.Round{Round: c.led.Next}, inherited: true, version: c.led.Next, clients: c.led.Evaluators,
				answers: map[int]measure.Answer{}, began: now, asked: now - askAnswerAgain}
		}
	}
	if id := x.questionID(now); id != s.asking {
		s.asking, s.since = id, now
	}
	if c.led.Study.Ends && c.led.Next < c.cfg.Steps {
		c.wantFinish(c.led.Next, now)
	}
}

// questionID returns the ID of the question that the job has for its steering process, or "" if it has none.
func (x *clients) questionID(now time.Duration) string {
	c, s := x.c, &x.steering
	switch last, closed := x.closedRound(); {
	case !c.cfg.Steered || c.led.Timeline == 0 || c.led.Open || c.led.Halted || c.led.Finished || c.led.Study.Ends:
	case !x.unanswered():
		if !c.ends(c.led.Next) && x.mayOpen(now) {
			return fmt.Sprintf("%d/%d/%d", c.led.Timeline, c.led.Next, c.members.NextTry())
		}
	case s.version != c.led.Next || x.evaluation != nil:
	case !closed || len(s.fits) == len((&ledger.Decision{Ranks: last.Ranks}).Updated()):
		return fmt.Sprintf("%d/%d", c.led.Timeline, c.led.Next)
	}
	return ""
}

// connectedNumbers returns the numbers of the connected clients in ascending order.
func (x *clients) connectedNumbers() (numbers []int) {
	for number := range x.c.led.Clients {
		if x.connected(number) != nil {
			numbers = append(numbers, number)
		}
	}
	return numbers
}

// replied returns the reply to the open question, or nil. A choice counts only while all its clients are connected.
func (x *clients) replied(now time.Duration) *round.Reply {
	if r := x.steering.reply; r != nil && r.ID != "" && r.ID == x.questionID(now) && r.Choice.Among(x.connectedNumbers()) {
		return r
	}
	return nil
}

// choice returns the clients that the steering process has chosen for the next round, which is nil for the job's own
// sample. ok is false while the job waits for that process.
func (x *clients) choice() (choice round.Choice, ok bool) {
	if r := x.replied(x.c.awake); r != nil && !x.unanswered() {
		return r.Choice, true
	}
	return nil, !x.c.cfg.Steered && !x.c.led.Study.Ends
}

// dueSteer returns the decision that records the answer about the last round, or nil. x may be nil.
func (x *clients) dueSteer(now time.Duration) *ledger.Decision {
	if x == nil || !x.unanswered() || x.replied(now) == nil {
		return nil
	}
	return &ledger.Decision{Kind: ledger.Steer, Step: x.c.led.Next, Ends: x.steering.reply.Stop}
}

// RequestSteer takes a reply of the steering process, unless it is nil or outdated, and returns the question that is
// still open, or nil. The first reply to a question counts.
func (c *Coordinator) RequestSteer(reply *round.Reply, now time.Duration) ([]Out, *round.Question, error) {
	c.outs = c.outs[:0]
	x := c.clients
	if x == nil || !c.cfg.Steered {
		return nil, nil, fmt.Errorf("job %q is not steered", c.cfg.Job)
	}
	if x.steering.seen = max(now, 1); reply != nil && x.replied(now) == nil && c.pending == nil {
		if err := reply.Choice.Check(c.cfg.Ranks, c.cfg.Patience, c.cfg.Privacy != nil); err != nil {
			return nil, nil, err
		}
		if reply.Choice != nil && c.cfg.SecureSum != nil {
			return nil, nil, protocol.ErrConfigureSecure
		}
		x.steering.reply = reply
		c.decide(now)
	}
	q := &round.Question{ID: x.questionID(now), Round: c.led.Next, Model: ledger.CheckpointID{Timeline: c.led.Timeline, Step: c.led.Next}}
	switch invalid := func(_ int, a measure.Answer) bool { return a.Check() != nil }; {
	case q.ID == "" || x.replied(now) != nil || c.pending != nil:
		return c.outs, nil, nil
	case !x.unanswered():
		q.Round, q.Clients = q.Round+1, x.connectedNumbers()
	case c.cfg.Privacy == nil: // The clients' answers have no noise.
		_, closed := x.closedRound()
		q.Fit, q.Evaluation, q.Lost = maps.Clone(x.steering.fits), maps.Clone(x.steering.evaluations), !closed && len(x.steering.fits) == 0
		maps.DeleteFunc(q.Fit, invalid)
		maps.DeleteFunc(q.Evaluation, invalid)
	}
	return c.outs, q, nil
}

// forSteering returns the wait for the steering process, or nil if the job has no question for it.
func (x *clients) forSteering(now time.Duration) *watch.Wait {
	s, hook := &x.steering, fmt.Sprintf("configure for round %d", x.c.led.Next+1)
	if s.asking == "" || s.asking != x.questionID(now) {
		return nil
	}
	if x.unanswered() {
		hook = fmt.Sprintf("after_round for round %d", x.c.led.Next)
	}
	w := &watch.Wait{Kind: watch.ForSteering, Seconds: (now - s.since).Seconds(), Text: "the steering process, which runs " + hook}
	if s.seen == 0 || !x.steeringAlive(now) {
		w.Text, w.Hint = "a steering process: none is connected", fmt.Sprintf("Start the program that calls tributary.steer(%q, hooks).", x.c.cfg.Job)
	}
	return w
}
