package coord

import (
	"fmt"
	"maps"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
	"tributary/measure"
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
	s.version = version
	s.fits = map[int]measure.Answer{}
	s.evaluations = nil
}

// closedRound returns the round that the job has closed last. ok is false if that was in an earlier timeline.
func (x *clients) closedRound() (last ledger.Closed, ok bool) {
	if n := len(x.led.Closed); n > 0 && x.led.Closed[n-1].Round != nil {
		return x.led.Closed[n-1], true
	}
	return last, false
}

// noteFit keeps the report of rank's training at step, if it counted in the round that awaits an answer. x may be nil.
func (x *clients) noteFit(rank int, step uint64, made staged) {
	if x == nil || !x.unanswered() || x.steering.version != step+1 {
		return
	}
	last, ok := x.closedRound()
	counted := ok && last.Step == step && rank < len(last.Ranks) && last.Ranks[rank] == made.by
	if counted && made.by.Worker != "" {
		x.steering.fits[last.Round.Client(rank)] = made.answer()
	}
}

// unanswered reports whether the job waits for the answer about its last round.
func (x *clients) unanswered() bool { return x.cfg.Steered && x.led.Study.Unanswered }

// awaitsAnswer reports whether the checkpoint at step must wait for the answer about its round, whose metrics would not
// survive a rollback. A job without a steering process can still stop.
func (x *clients) awaitsAnswer(step uint64) bool {
	return x.unanswered() && step == x.led.Next && (!x.led.Stopped || x.steeringAlive(x.awake))
}

func (x *clients) steeringAlive(now time.Duration) bool {
	return now-max(x.steering.seen, x.started) < steeringTimeout
}

// tickSteering collects again what a previous coordinator knew about the unanswered round, and finishes the job if the
// steering process has said so.
func (x *clients) tickSteering(now time.Duration) {
	s := &x.steering
	if x.unanswered() && s.version != x.led.Next {
		s.review(x.led.Next)
		if len(x.led.Evaluators) > 0 {
			x.evaluation = &evaluation{round: &watch.Round{Round: x.led.Next}, inherited: true, version: x.led.Next, clients: x.led.Evaluators,
				answers: map[int]measure.Answer{}, began: now, asked: now - askAnswerAgain}
		}
	}
	if id := x.questionID(now); id != s.asking {
		s.asking = id
		s.since = now
	}
	if x.led.Study.Ends && x.led.Next < x.cfg.Steps {
		x.stop.requestFinish(x.led.Next, now)
	}
}

// questionID returns the ID of the question that the job has for its steering process, or "" if it has none.
func (x *clients) questionID(now time.Duration) string {
	s := &x.steering
	switch last, closed := x.closedRound(); {
	case !x.cfg.Steered || !x.active() || x.led.Open || x.led.Study.Ends:
	case !x.unanswered():
		if !x.stop.ends(x.led.Next) && x.mayOpen(now) {
			return fmt.Sprintf("%d/%d/%d", x.led.Timeline, x.led.Next, x.rounds.members.NextTry())
		}
	case s.version != x.led.Next || x.evaluation != nil:
	case !closed || len(s.fits) == len((&ledger.Decision{Ranks: last.Ranks}).Updated()):
		return fmt.Sprintf("%d/%d", x.led.Timeline, x.led.Next)
	}
	return ""
}

// connectedNumbers returns the numbers of the connected clients in ascending order.
func (x *clients) connectedNumbers() (numbers []int) {
	for number := range x.led.Clients {
		if x.connected(number) != nil {
			numbers = append(numbers, number)
		}
	}
	return numbers
}

// replied returns the reply to the open question, or nil. A choice counts only while all its clients are connected.
func (x *clients) replied(now time.Duration) *round.Reply {
	r := x.steering.reply
	current := r != nil && r.ID != "" && r.ID == x.questionID(now)
	if current && r.Choice.Among(x.connectedNumbers()) {
		return r
	}
	return nil
}

// choice returns the clients that the steering process has chosen for the next round, which is nil for the job's own
// sample. ok is false while the job waits for that process.
func (x *clients) choice() (choice round.Choice, ok bool) {
	if r := x.replied(x.awake); r != nil && !x.unanswered() {
		return r.Choice, true
	}
	return nil, !x.cfg.Steered && !x.led.Study.Ends
}

// dueSteer returns the decision that records the answer about the last round, or nil. x may be nil.
func (x *clients) dueSteer(now time.Duration) *ledger.Decision {
	if x == nil || !x.unanswered() || x.replied(now) == nil {
		return nil
	}
	return &ledger.Decision{Kind: ledger.Steer, Step: x.led.Next, Ends: x.steering.reply.Stop}
}

// takeReply records that the steering process has polled, and reports whether it keeps the reply, which may be nil.
func (x *clients) takeReply(reply *round.Reply, now time.Duration) (bool, error) {
	x.steering.seen = max(now, 1)
	if reply == nil || x.replied(now) != nil || x.store.pending != nil {
		return false, nil
	}
	if err := reply.Choice.Check(x.cfg.Ranks, x.cfg.Patience, x.cfg.Privacy != nil); err != nil {
		return false, err
	}
	if reply.Choice != nil && x.cfg.SecureSum != nil {
		return false, protocol.ErrConfigureSecure
	}
	x.steering.reply = reply
	return true, nil
}

// question returns the question that the steering process has yet to answer, or nil.
func (x *clients) question(now time.Duration) *round.Question {
	model := ledger.CheckpointID{Timeline: x.led.Timeline, Step: x.led.Next}
	q := &round.Question{ID: x.questionID(now), Round: x.led.Next, Model: model}
	switch {
	case q.ID == "" || x.replied(now) != nil || x.store.pending != nil:
		return nil
	case !x.unanswered():
		q.Round++
		q.Clients = x.connectedNumbers()
	case x.cfg.Privacy == nil: // The clients' answers have no noise.
		_, closed := x.closedRound()
		q.Fit = maps.Clone(x.steering.fits)
		q.Evaluation = maps.Clone(x.steering.evaluations)
		q.Lost = !closed && len(x.steering.fits) == 0
		invalid := func(_ int, a measure.Answer) bool { return a.Check() != nil }
		maps.DeleteFunc(q.Fit, invalid)
		maps.DeleteFunc(q.Evaluation, invalid)
	}
	return q
}

// forSteering returns the wait for the steering process, or nil if the job has no question for it.
func (x *clients) forSteering(now time.Duration) *watch.Wait {
	s, hook := &x.steering, fmt.Sprintf("configure for round %d", x.led.Next+1)
	if s.asking == "" || s.asking != x.questionID(now) {
		return nil
	}
	if x.unanswered() {
		hook = fmt.Sprintf("after_round for round %d", x.led.Next)
	}
	w := &watch.Wait{Kind: watch.ForSteering, Seconds: (now - s.since).Seconds(), Text: "the steering process, which runs " + hook}
	if s.seen == 0 || !x.steeringAlive(now) {
		w.Text = "a steering process: none is connected"
		w.Hint = fmt.Sprintf("Start the program that calls tributary.steer(%q, hooks).", x.cfg.Job)
	}
	return w
}
