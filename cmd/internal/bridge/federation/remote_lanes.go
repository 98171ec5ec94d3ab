package federation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"unsafe"

	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/bridge/sitelink"
	"tributary/fedopt"
	"tributary/internal/base/pieces"
	"tributary/internal/core/round"
	"tributary/internal/sim/federated"
	"tributary/job"
	"tributary/measure"
	"tributary/worker"
)

// remoteSites passes the calls of a run's clients to real sites. Its lanes use it concurrently.
type remoteSites struct {
	parent *parent
	hub    *sitelink.Hub
	names  []string
	states *simulatedStates
	params int
	// collects is true if the hook aggregate needs each site's result.
	collects bool
	failures siteFailures
	// calls ends all calls when one of them has ended the run. Otherwise the round would wait for the unreachable sites first.
	calls context.Context
	fail  context.CancelCauseFunc

	turn       sync.Mutex // lets one lane at a time call the parent, and guards the next fields
	version    paramsVersion
	model      pieces.Value // the parameters of that version
	attachment pieces.Value // of the latest call, which the next one often shares
}

// prepare lets the parent see a call, and returns the call's model and its attachment.
func (s *remoteSites) prepare(c call, params []float32) (model, attached pieces.Value, err error) {
	s.turn.Lock()
	defer s.turn.Unlock()
	if v := (paramsVersion{uintptr(unsafe.Pointer(&params[0])), c.Round, c.Method}); v != s.version {
		s.version = v
		s.model = pieces.NewValue(attach.Raw(params))
	}
	at := 4 * s.params
	result, err := s.parent.call(s.calls, call{Method: c.Method, Client: c.Client, Round: c.Round, Config: c.Config, Attachment: &attachment{At: at}}, nil)
	if err != nil {
		return model, attached, err
	}
	data, err := s.parent.readAttachment(at, result.AttachmentBytes)
	if next := pieces.NewValue(data); next.Ref != s.attachment.Ref {
		s.attachment = next
	}
	return s.model, s.attachment, err
}

// send makes a call to a site. It waits for the reply until ctx ends, or another call has ended the run.
func (s *remoteSites) send(ctx context.Context, site int, parts []pieces.Value, room sitelink.Room) ([][]byte, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := context.AfterFunc(s.calls, func() { cancel(context.Cause(s.calls)) })
	defer stop()
	return s.hub.Call(ctx, site, parts, room)
}

// collect gives the parent a site's result for the hook aggregate. The parent refuses an attachment that is malformed.
func (s *remoteSites) collect(c call, examples float64, trained []float32, attached []byte) (err error) {
	s.turn.Lock()
	defer s.turn.Unlock()
	x := call{Method: "result", Client: c.Client, Round: c.Round, Examples: examples}
	if x.Attachment, err = s.parent.writeAttachment(4*s.params, attached); err != nil {
		return err
	}
	result, err := s.parent.call(s.calls, x, trained)
	if result.Failed {
		return fmt.Errorf("%w: %s", sitelink.ErrBadReply, result.Reason)
	}
	return err
}

// judge returns what the error of a site's call means. That is [federated.LeftOut] or [federated.ErrLate] if the round
// can continue without the site. Any other error ends the run, and the other calls with it.
func (s *remoteSites) judge(method string, c worker.SiteCall, err error) error {
	var failed *worker.SiteError
	var out *federated.LeftOut
	tooOften := method == "fit" && s.failures.noteFit(c.Client, err != nil)
	switch {
	case err == nil, errors.Is(err, federated.ErrLate):
		return err
	case errors.Is(err, sitelink.ErrBadReply):
		out = &federated.LeftOut{Reason: "bad reply", Err: err}
	case errors.Is(err, errCallFailed) && errors.As(err, &failed):
		out = &federated.LeftOut{Reason: failed.Reason, Err: fmt.Errorf("it reports %q, and its own log has the details", failed.Reason)}
	case errors.As(err, &failed) && failed.Reason != worker.TooManyExamples:
		out = &federated.LeftOut{Reason: failed.Reason, Err: err}
	}
	where := fmt.Sprintf("%s of site %q in round %d", method, s.names[c.Client], c.Round)
	switch {
	case out != nil && tooOften:
		err = fmt.Errorf("%s has failed, as in the %d rounds before: %v; pass resume=True to continue, with that site in absent= to do without it",
			where, round.MaxSiteFailures-1, out)
	case out != nil && s.parent.spec.OnBad == "null":
		s.parent.Conn.Warn(fmt.Sprintf("%s is left out: %v", where, out))
		return out
	case out != nil:
		err = fmt.Errorf("%s has failed: %v; on_bad is halt, so the run ends: pass resume=True to continue it", where, out)
	default:
		err = fmt.Errorf("%s: %w", where, err)
	}
	s.fail(err)
	return err
}

// remoteLane has one call to a site under way at a time. It implements [federated.Lane] and [caller].
type remoteLane struct {
	sites     *remoteSites
	trained   []float32  // receives the trained parameters of the call
	own       []float32  // nil until a round adds its updates as they arrive, and so has no vector for each
	corrector *corrector // nil unless the job's strategy changes the local steps
	stored    stateName  // the state that the latest call has stored at its site, or zero
}

// receiveInto makes the next call leave the trained parameters in delta. If that is nil, the lane uses its own vector.
func (l *remoteLane) receiveInto(delta []float32) (err error) {
	vector := func() ([]float32, int) { return make([]float32, l.sites.params), 0 }
	if delta == nil && l.own == nil {
		l.own, _ = vector()
	}
	if l.trained = delta; delta == nil {
		l.trained = l.own
	}
	if l.corrector == nil {
		l.corrector, err = newCorrector(l.sites.parent, l, nil, vector)
	}
	if l.corrector != nil {
		l.corrector.trained = l.trained
	}
	return err
}

// Train implements [federated.Lane].
func (l *remoteLane) Train(ctx context.Context, c worker.SiteCall, r *fedopt.Round[float32]) (_ []float32, answer measure.Answer, err error) {
	err = l.receiveInto(r.Delta)
	if err == nil && l.corrector != nil {
		answer, err = l.corrector.fit(ctx, c, r)
	} else if err == nil {
		answer, err = l.sites.parent.fitThrough(ctx, l, c, r.X)
	}
	if err == nil && l.stored != (stateName{}) {
		err = stateError(l.sites.states.noteAtSite(c.Client, l.stored.file()))
	}
	return l.trained, answer, l.sites.judge("fit", c, err)
}

// Fit implements [worker.Site].
func (l *remoteLane) Fit(ctx context.Context, c worker.SiteCall, r *fedopt.Round[float32]) (measure.Answer, error) {
	_, answer, err := l.Train(ctx, c, r)
	if err == nil {
		r.ToDelta()
	}
	return answer, err
}

// Evaluate implements [worker.Site]. A site that is left out has the zero answer.
func (l *remoteLane) Evaluate(ctx context.Context, c worker.SiteCall, params []float32) (measure.Answer, error) {
	answer, err := l.sites.parent.evaluateThrough(ctx, l, c, params)
	err = l.sites.judge("evaluate", c, err)
	if out := (*federated.LeftOut)(nil); errors.As(err, &out) {
		return measure.Answer{}, nil
	}
	return answer, err
}

// call implements [caller]. It leaves the trained parameters in l.trained.
func (l *remoteLane) call(ctx context.Context, c call, params []float32) (callResult, error) {
	s, terms := l.sites, l.terms(c)
	l.stored = stateName{}
	states, err := s.states.forSite(c.Client, c.Round, terms.trains)
	if err != nil {
		return callResult{}, stateError(err)
	}
	parts, err := l.parcel(c, states, params)
	if err != nil {
		return callResult{}, err
	}
	got, err := s.send(ctx, c.Client, parts, terms.room)
	if err != nil {
		return callResult{}, err
	}
	reply, err := terms.decode(got)
	if err != nil {
		return callResult{}, fmt.Errorf("%w: %w", sitelink.ErrBadReply, err)
	}
	if reply.LostState && reply.Stored {
		s.parent.Conn.Warn(fmt.Sprintf("site %q had lost its client_state(), and has reset it in round %d", s.names[c.Client], c.Round))
	}
	if reply.Failed || !terms.trains {
		return reply.callResult, reply.err()
	}
	if len(got[modelPart]) == 0 {
		copy(l.trained, params)
	}
	if reply.Stored {
		l.stored = states.Write
	}
	if s.collects {
		err = s.collect(c, reply.Examples, l.trained, got[attachmentPart])
	}
	return reply.callResult, err
}

// terms returns what the reply to c may contain.
func (l *remoteLane) terms(c call) *replyTerms {
	if c.Method != "fit" {
		return &replyTerms{}
	}
	t := &replyTerms{trains: true, trained: l.trained, corrected: l.corrector != nil}
	if l.corrector != nil {
		t.mean = l.corrector.mean
	}
	if s := l.sites; s.collects {
		t.attachment = s.parent.spec.MemoryBudget / job.Bytes(len(s.names))
	}
	return t
}

// parcel returns the parts of a call.
func (l *remoteLane) parcel(c call, states remoteStates, params []float32) (parts []pieces.Value, err error) {
	head := remoteCall{Method: c.Method, Round: c.Round, States: states, Timeout: l.sites.parent.spec.Timeouts.Step}
	if head.Config, err = json.Marshal(c.Config); err != nil {
		return nil, err
	}
	parts = make([]pieces.Value, parcelParts)
	if c.Correction != nil {
		head.Pull = c.Correction.Pull
		parts[correctionPart] = pieces.NewValue(attach.Raw(l.corrector.shift))
	}
	text, err := json.Marshal(head)
	if err != nil {
		return nil, err
	}
	parts[headPart] = pieces.NewValue(text)
	parts[modelPart], parts[attachmentPart], err = l.sites.prepare(c, params)
	return parts, err
}
