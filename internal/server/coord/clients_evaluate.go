package coord

import (
	"maps"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
	"tributary/measure"
)

// evaluation collects the clients' answers about the model after one round. The next round opens meanwhile. The report
// of the round is recorded when the evaluation ends.
type evaluation struct {
	round        *watch.Round
	inherited    bool // A previous coordinator closed the round, so its report is unknown.
	version      uint64
	clients      []int                  // ascending
	answers      map[int]measure.Answer // by client; a lost client has the zero value
	began, asked time.Duration
}

// askAnswerAgain is the interval at which the coordinator asks for answers that may have been lost in transit.
const askAnswerAgain = 2 * time.Second

// evaluators samples the connected clients that evaluate the model after step t.
func (x *clients) evaluators(t uint64) []int {
	cfg := &x.cfg
	if due := cfg.EvalEvery > 0 && (t+1)%cfg.EvalEvery == 0 || t+1 == cfg.Steps; !due {
		return nil
	}
	return round.EvaluatorsWithout(x.absent(), cfg.Seed, (t+1)/cfg.Phases, cfg.Clients, cfg.Registration.Evaluators(x.available()))
}

// applyClose adds the clients' training metrics to the report r of the round that d closes, and starts the evaluation that d
// asks for. An earlier evaluation ends here.
func (x *clients) applyClose(d *ledger.Decision, r *watch.Round) {
	x.endEvaluation()
	x.steering.review(d.Step + 1)
	var answers []measure.Answer
	for rank := range r.Clients {
		if d.Member(rank).Worker != "" {
			made := x.shards.all[0].staged[stagedAt{rank, d.Step}]
			answers = append(answers, made.answer())
			x.noteFit(rank, d.Step, made)
		} else if x.rounds.members.Lost(rank) {
			r.Clients[rank].Outcome = watch.Failed
		}
	}
	if r.Privacy == nil {
		r.Loss = r.SetFit(answers)
	}
	x.evaluation = &evaluation{round: r, version: d.Step + 1, clients: d.Evaluators, answers: map[int]measure.Answer{}, began: x.awake, asked: x.awake}
	if len(d.Evaluators) == 0 {
		x.endEvaluation()
	}
}

// handleAnswer records a client's answer to the evaluation, unless it was not asked or has already answered.
func (x *clients) handleAnswer(m *wire.Message) {
	e := x.evaluation
	number, registered := x.number(m.Worker)
	if e == nil || !registered || !x.workers.knowsSender(m) || m.Timeline != x.led.Timeline || m.Step != e.version {
		return
	}
	if _, asked := slices.BinarySearch(e.clients, number); !asked || e.answers[number].Examples > 0 {
		return
	}
	if m.Examples > x.cfg.MaxExamples {
		x.rounds.haltForExamples(m.Worker)
		return
	}
	e.answers[number] = measure.DecodeAnswer(m.Examples, m.Loss, m.Text)
	if len(e.answers) == len(e.clients) {
		x.endEvaluation()
	}
}

// missing returns the clients that have not answered.
func (e *evaluation) missing() []int {
	return slices.DeleteFunc(slices.Clone(e.clients), func(number int) bool {
		_, answered := e.answers[number]
		return answered
	})
}

// tickEvaluation gives up on lost clients, asks for missing answers, and ends an evaluation whose time is over.
func (x *clients) tickEvaluation(now time.Duration) {
	e := x.evaluation
	if e == nil {
		return
	}
	ask := now-e.asked >= askAnswerAgain
	if ask {
		e.asked = now
	}
	for _, number := range e.missing() {
		if x.lost(number, now) {
			e.answers[number] = measure.Answer{}
		} else if ask {
			h := x.header(wire.Answer)
			h.Step = e.version
			x.output(Out{Kind: ToWorker, Worker: x.led.ClientName(number), H: h})
		}
	}
	limit := x.cfg.Patience.Deadline
	if limit == 0 && !x.patient() && (x.stop.ends(e.version) || x.cfg.Steered) { // No later round will end the evaluation.
		limit = x.cfg.WorkerTimeout
	}
	overdue := limit > 0 && now-e.began >= limit
	delaysStop := x.stop.givenUp && now-e.began > stopPatience
	if len(e.answers) == len(e.clients) || overdue || x.led.Halted || delaysStop {
		x.endEvaluation()
	}
}

// endEvaluation records the round that was waiting for an evaluation, with the answers received so far.
func (x *clients) endEvaluation() {
	e := x.evaluation
	if e == nil {
		return
	}
	var answers []measure.Answer
	for _, number := range slices.Sorted(maps.Keys(e.answers)) {
		answers = append(answers, e.answers[number])
	}
	e.round.SetEvaluation(answers)
	x.steering.evaluations = e.answers
	for _, v := range e.round.ClientValues() {
		x.output(Out{Kind: NoteStep, Step: e.version / x.cfg.Phases, Text: v.Name, Losses: []float64{v.Value}})
	}
	x.dropEvaluation()
}

// dropEvaluation records the round that was waiting for an evaluation, and discards the answers. The curves get no values,
// because a rollback may have undone the round.
func (x *clients) dropEvaluation() {
	if e := x.evaluation; e != nil && !e.inherited {
		x.output(Out{Kind: NoteRound, Round: e.round})
		x.warnOfSums(e.round)
	}
	x.evaluation = nil
}

// warnOfSums logs the missing and the partial sums of round r, unless the round before it had the same problem.
func (x *clients) warnOfSums(r *watch.Round) {
	var subjects []string
	for subject, text := range r.SumWarnings() {
		subjects = append(subjects, subject)
		if !slices.Contains(x.badSums, subject) {
			x.note("%s", text)
		}
	}
	x.badSums = subjects
}

// patient reports whether the job waits for every live client, however slow it is.
func (x *clients) patient() bool {
	p := &x.cfg.Patience
	return p.Quorum == 0 && p.Deadline == 0 && !p.Late && x.cfg.Registration.Invite <= 1
}

// delaysClose reports whether the open round must wait for the evaluation of the previous one. x may be nil.
func (x *clients) delaysClose() bool { return x != nil && x.evaluation != nil && x.patient() }

// delaysCheckpoint reports whether the checkpoint at step must wait for the evaluation of its model. The checkpoint may
// end the job, and with it the clients. After a round without an update, it waits for one that has an update. x may be nil.
func (x *clients) delaysCheckpoint(step uint64) bool {
	if x == nil {
		return false
	}
	evaluating := x.evaluation != nil && x.evaluation.version == step
	return x.awaitsAnswer(step) || x.savesNoUpdate(step) || evaluating && (x.patient() || x.stop.ends(step))
}
