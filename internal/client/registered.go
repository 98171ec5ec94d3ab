package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/layout"
	"tributary/measure"
)

// AnyNumber lets the coordinator choose the number of a client that registers.
const AnyNumber = -1

// registration is the state of a session that is a registered client.
type registration struct {
	*core

	offered bool // The application is ready to train, which every heartbeat says.
	number  int  // number is the one that the client asks for, or AnyNumber. It stays once the client has been given one.
	// taken identifies the last model that the application took for an evaluation, and answered the last one for which
	// it gave an answer.
	taken, answered ledger.CheckpointID
	answer          measure.Answer
}

// Register declares that this process is ready to train as the client with the given number, or with [AnyNumber]. The
// request travels with the heartbeats. If the coordinator refuses it, the session ends with the reason.
func (s *Session) Register(number int, now time.Duration) {
	s.enrolled.requestNumber(number)
	s.joining.hastenBeats(now)
}

func (e *registration) requestNumber(number int) {
	e.offered = true
	e.number = number
}

// ClientNumber returns the number under which this process is a client, and reports whether it is registered.
func (s *Session) ClientNumber() (int, bool) { return s.enrolled.clientNumber() }

func (e *registration) clientNumber() (int, bool) {
	if e.offered && e.number == AnyNumber {
		e.number = slices.Index(e.led.Clients, e.cfg.Worker)
	}
	return e.number, e.offered && e.led.ClientName(e.number) == e.cfg.Worker
}

// offer adds to heartbeat h that this process is a client, and the number that it asks for.
func (e *registration) offer(h *wire.Header) {
	if number, _ := e.clientNumber(); e.offered {
		wire.Registration{Ready: true, Number: number}.Put(h)
	}
}

// dueEvaluation returns the model that this client has to evaluate, and reports whether there is one.
func (e *registration) dueEvaluation() (model ledger.CheckpointID, due bool) {
	model = ledger.CheckpointID{Timeline: e.led.Timeline, Step: e.led.Next}
	if len(e.led.Evaluators) == 0 || e.answered == model || e.led.Finished {
		return model, false
	}
	number, registered := e.clientNumber()
	_, asked := slices.BinarySearch(e.led.Evaluators, number)
	return model, registered && asked
}

// wantEvaluation starts pulling the model that this client has to evaluate. The next round trains on the same version,
// so one download serves both.
func (p *pulls) wantEvaluation() {
	model, due := p.enrolled.dueEvaluation()
	switch v := &p.vers[model.Step%uint64(len(p.vers))]; {
	case !due || v.isLent():
	case v.used && v.v == model.Step:
		v.broadcast = false
	default:
		p.assign(v, model.Step, true)
	}
}

// takeEvaluation returns the work of evaluating the model, if that is due and the model has arrived.
func (p *pulls) takeEvaluation() (Work, bool) {
	model, due := p.enrolled.dueEvaluation()
	if !due || p.held(model.Step) == nil {
		return Work{}, false
	}
	v := p.held(model.Step)
	v.lend()
	p.enrolled.beginEvaluation(model)
	return Work{Evaluate: true, Step: v.v, Version: v.v, Params: v.data.Float32s(), Update: p.updateCount(v.v)}, true
}

// Answer returns the message that reports the result of the evaluation that Take returned last. A client without a
// result must answer too, with the zero value, because the job may be waiting for it.
func (s *Session) Answer(a measure.Answer, now time.Duration) []Out {
	s.beginCall(now)
	if a.Check() != nil || s.pulls.forgetGone() {
		a = measure.Answer{}
	}
	s.enrolled.endEvaluation(a)
	return s.outs
}

// beginEvaluation records that the application has taken the given model.
func (e *registration) beginEvaluation(model ledger.CheckpointID) { e.taken = model }

// endEvaluation keeps and sends the application's answer about the model that it took last.
func (e *registration) endEvaluation(a measure.Answer) {
	e.answered = e.taken
	e.answer = a
	e.sendAnswer(e.answered)
}

// sendAnswer sends the answer about the given model to the coordinator, if the application has given it.
func (e *registration) sendAnswer(model ledger.CheckpointID) {
	if a := &e.answer; model == e.answered && model.Timeline == e.led.Timeline {
		h := e.header(wire.Answer)
		h.Step, h.Examples, h.Loss, h.Text = model.Step, a.Examples, a.Loss, a.Text()
		e.toCoord(h, nil)
	}
}

// mayPushMore reports whether another chunk of c may be in flight. A registered client keeps at most a fifth of its
// update in flight, or one full-sized chunk, because a broken connection loses what is in flight.
func (p *pushes) mayPushMore(c *contribution) bool {
	if !p.plan.HasRegisteredClients() {
		return true
	}
	inFlight := 0
	for _, n := range c.out {
		inFlight += n
	}
	return inFlight < max(1, len(c.state)/5, layout.MaxChunkLen/p.plan.Layout.Chunk(0).Len())
}

// clientWaiting describes what a registered client without work is waiting for, or returns "" if it has work.
func (s *Session) clientWaiting() string {
	_, registered := s.enrolled.clientNumber()
	_, evaluates := s.enrolled.dueEvaluation()
	switch {
	case !registered:
		return fmt.Sprintf("waiting for job %q to register this client", s.cfg.Job)
	case evaluates:
	case s.led.Study.Unanswered:
		return fmt.Sprintf("waiting for the steering process to answer about round %d", s.updateCount(s.led.Next))
	case s.led.Timeline == 0 && s.plan.Registration.AllSites:
		return fmt.Sprintf("waiting for round 1 to open, which needs all %d sites", s.plan.Clients)
	case s.led.Timeline == 0 || !s.led.Open && s.led.Next < s.plan.Steps:
		return fmt.Sprintf("waiting for round %d to open, which needs %d connected clients%s", s.updateCount(s.led.Next)+1, s.plan.Registration.MinAvailable,
			map[bool]string{true: " and the steering process"}[s.plan.Steered])
	case len(s.ranks.served) == 0:
		return "waiting for a round that invites this client"
	}
	return ""
}

// Register makes the worker a client of a job with data.name: local, and returns its number. Call it once the client's
// data are ready. number is the one that the client asks for, or [AnyNumber]; a name keeps its number until it is removed.
func (w *Worker) Register(ctx context.Context, number int) (int, error) {
	switch {
	case !w.Plan().HasRegisteredClients():
		return 0, fmt.Errorf("job %q has no registered clients, because its data.name is not local", w.opts.Job)
	case number < AnyNumber || number >= w.Plan().Clients:
		return 0, fmt.Errorf("there is no client %d, because federated.clients is %d: ask for a number from 0 to %d", number, w.Plan().Clients, w.Plan().Clients-1)
	}
	err := w.call(ctx, func() {
		w.ses.Register(number, w.now())
		w.heartbeat.set(w.ses)
	})
	if err != nil {
		return 0, err
	}
	werr := w.wait(ctx, func() (registered bool) {
		number, registered = w.ses.ClientNumber()
		err = w.ses.Err()
		return registered || err != nil
	})
	return number, errors.Join(werr, err)
}

// Answer reports the result of work whose Evaluate is true; see [Session.Answer].
func (w *Worker) Answer(ctx context.Context, a measure.Answer) error {
	return w.call(ctx, func() {
		w.send(w.ses.Answer(a, w.now()))
		w.timer.Took(&Work{}, w.now())
	})
}

// Ledger returns a copy of the job's state as far as the worker knows it.
func (w *Worker) Ledger(ctx context.Context) (state ledger.State, err error) {
	err = w.call(ctx, func() { state = w.ses.led.State })
	return state, err
}
