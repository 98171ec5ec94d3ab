package federation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"

	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/bridge/training"
	"tributary/fedopt"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/layout"
	"tributary/measure"
	"tributary/worker"
)

// callLine is the line that carries a call.
type callLine struct {
	Call *call `json:"call"`
}

// call asks the parent to run some of the user's code. The parent answers with the request "return". The comment after
// a field names the values of Method that use the field.
type call struct {
	// SecureSum, in a check, confirms that updates are masked.
	SecureSum bool `json:"secure_sum,omitempty"`
	// Seed, Population and Rounds are the job's seed, its number of clients or nodes, and its length.
	Seed       uint64 `json:"seed"`
	Population int    `json:"population"`
	Rounds     uint64 `json:"rounds"`

	Method  string          `json:"method"`
	Client  int             `json:"client"`
	Round   uint64          `json:"round"`
	Config  map[string]any  `json:"config,omitempty"`  // fit, evaluate
	State   *statePaths     `json:"state,omitempty"`   // the files of the client's or the server's state; nil if there can be none
	Lane    *lanePlace      `json:"lane,omitempty"`    // fit, evaluate; nil if the parameters are at the start of region 0
	Result  *watch.Round    `json:"result,omitempty"`  // round
	Tensors []layout.Tensor `json:"tensors,omitempty"` // check
	// Generators has the files of the script's random generators, in the calls of the server's code.
	Generators *statePaths `json:"generators,omitempty"`
	// WasUnchanged, in a fit, says that the result of the client's previous round was [callResult.Unchanged].
	WasUnchanged bool `json:"was_unchanged,omitempty"`
	// NodeState is set for the method "fit" of a node on a cluster.
	NodeState *statePlace `json:"node_state,omitempty"`
	// Correction is set for the methods "fit" and "check" if the job's strategy changes the local steps.
	Correction *correction `json:"correction,omitempty"`
	// Attachment is set for the methods "fit" and "evaluate" if a script is the server of real sites. In that script it
	// is also set for the method "result", which has Examples too.
	Attachment *attachment `json:"attachment,omitempty"`
	Examples   float64     `json:"examples,omitempty"`
	// Script is set for the method "check" if a script is the server; see [greeting].
	Script json.RawMessage `json:"script,omitempty"`
	// FrozenDigests is set only for the method "check".
	FrozenDigests map[string]string `json:"frozen_digests,omitzero"`
	Clients       []int             `json:"clients,omitempty"`  // configure, aggregate
	Question      *round.Question   `json:"question,omitempty"` // after_round
}

// callResult is the parent's answer to a [call]. A field with methods named beside it is set only by those.
type callResult struct {
	Failed     bool                 `json:"failed"` // The user's code failed, and the parent has logged the error.
	Reason     string               `json:"reason"` // the kind of failure; quotes no data, so it may be sent to servers
	Examples   float64              `json:"examples"`
	Loss       *float64             `json:"loss"`
	Metrics    map[string]float64   `json:"metrics"`
	Lists      map[string][]float64 `json:"lists"`
	RowShapes  map[string][]int     `json:"row_shapes"`
	Stored     bool                 `json:"stored"`      // fit, and a round's last call: the parent wrote the state
	StateBytes int                  `json:"state_bytes"` // fit with a NodeState: the length of the stored state
	Steps      int                  `json:"steps"`       // fit with a correction: the number of optimizer steps
	Unchanged  bool                 `json:"unchanged"`   // fit: the client should have changed its parameters, and has not
	Choice     round.Choice         `json:"choice"`      // configure
	Replaced   bool                 `json:"replaced"`    // aggregate: the hook wrote new parameters to shared memory
	Stop       bool                 `json:"stop"`        // after_round
	// StoredGenerators, after a round's last call, says that the parent has written the file of the call's Generators.
	StoredGenerators bool `json:"stored_generators,omitempty"`
	// Ends, with Failed, says that a site of a script ends for Reason.
	Ends bool `json:"ends,omitempty"`
	// AttachmentBytes, after a call with an [attachment], is the length of the one that the parent has written.
	AttachmentBytes int `json:"attachment_bytes"`
}

// errCallFailed reports that the user's code has no result for a call.
var errCallFailed = errors.New("the client's code failed")

// err returns the failure that r reports, if any.
func (r *callResult) err() error {
	if r.Failed {
		return &worker.SiteError{Reason: r.Reason, Err: errCallFailed}
	}
	return nil
}

// caller carries a call and its parameters to the parent, and waits for the result. [parent] and [lane] implement it.
type caller interface {
	call(ctx context.Context, c call, params []float32) (callResult, error)
}

// parent runs the user's code in the parent process. It implements [worker.Site], and is used by one goroutine at a time.
// Its [lanes] may be used concurrently.
type parent struct {
	*training.Core
	session     *training.Session
	nodes       bool // The parent trains the nodes of a cluster.
	spec        *job.Spec
	submission  uint64       // the job's submission, once the parent has checked the job
	states      clientStates // nil if clients cannot keep a state
	trained     bool         // true once a call of fit has succeeded
	lines       <-chan string
	warned      sync.Map        // the subjects about which [parent.warnOnce] has warned
	unchanged   sync.Map        // by client: the round since which all its results were [callResult.Unchanged]
	serverState *serverState    // nil unless a simulation is running
	script      json.RawMessage // nil unless the parent is a site of a script; see [greeting]
	endsRound   string          // the method of the last call in each round of a simulation
}

// opReturn is the request with which the parent answers a call.
const opReturn = "return"

type returnRequest struct {
	Op     string     `json:"op"`
	Result callResult `json:"result"`
	Lane   int        `json:"lane"` // the index of the call's lane, if it has one
}

// strayReturn refuses a "return" request that arrives when no [call] is waiting for a result.
func strayReturn(context.Context, *returnRequest) error {
	return attach.ErrUsage.Errorf("%q without a call", opReturn)
}

// warnOnce adds a warning to the next reply, unless it has already warned about subject.
func (p *parent) warnOnce(subject, text string) {
	if _, warned := p.warned.LoadOrStore(subject, true); !warned {
		p.Conn.Warn(text)
	}
}

// call runs user code in the parent: it writes params, if any, to shared memory, sends c, and waits for the result.
func (p *parent) call(_ context.Context, c call, params []float32) (callResult, error) {
	if err := p.writeParams(params); err != nil {
		return callResult{}, err
	}
	p.sendCall(c)
	line, ok := <-p.lines // Ignore the context: user code may still write to the memory.
	q, err := parseReturn(line, ok)
	if err != nil {
		return callResult{}, err
	}
	return q.Result, q.Result.err()
}

func (p *parent) sendCall(c call) {
	c.Seed = p.spec.Seed
	c.Rounds = p.spec.StepCount()
	c.Population, _, _ = p.spec.Population()
	_ = p.Conn.Send(callLine{&c}) // If this fails, the caller finds p.lines closed.
}

// parseReturn decodes the parent's answer to a call. ok is false if the parent has closed the socket.
func parseReturn(line string, ok bool) (*returnRequest, error) {
	if !ok {
		return nil, fmt.Errorf("%w: the parent is gone: %w", worker.ErrSiteUnusable, context.Canceled)
	}
	var q returnRequest
	if err := json.Unmarshal([]byte(line), &q); err != nil || q.Op != opReturn {
		return nil, attach.ErrUsage.Errorf("%w: want the request %q after a call, got %.40q", worker.ErrSiteUnusable, opReturn, line)
	}
	return &q, nil
}

// callServer calls a hook or the central evaluation, or reports a round. In a simulation it tells the parent where
// the server's state is.
func (p *parent) callServer(ctx context.Context, c call, params []float32) (callResult, error) {
	if p.serverState == nil {
		return p.call(ctx, c, params)
	}
	p.serverState.addPaths(&c, c.Method == p.endsRound)
	result, err := p.call(ctx, c, params)
	if err == nil {
		err = p.serverState.commit(c.Round, &result)
	}
	return result, err
}

func (p *parent) writeParams(params []float32) error {
	if len(params) == 0 {
		return nil
	}
	return unusable(p.Conn.Memory.Write(attach.Raw(params), 0))
}

func (p *parent) readParams(params []float32) error {
	return unusable(p.Conn.Memory.Read(attach.Raw(params), 0))
}

// unusable turns a failure of the shared memory, if any, into an error that ends the client.
func unusable(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", worker.ErrSiteUnusable, err)
}

// callClient calls the method fit or evaluate of a client, and tells the parent where that client's state is.
func (p *parent) callClient(ctx context.Context, via caller, method string, c worker.SiteCall, params []float32) (_ callResult, err error) {
	x := call{Method: method, Client: c.Client, Round: c.Round, Config: c.ExactConfig}
	if since, ok := p.unchanged.Load(c.Client); ok && method == "fit" {
		x.WasUnchanged = since.(uint64) < c.Round // A round may be repeated.
	}
	if p.spec.IsPrivate() {
		x.State = &statePaths{Private: true}
	} else if p.states != nil {
		if x.State, err = p.states.begin(c, method == "fit"); err != nil {
			return callResult{}, stateError(err)
		}
	}
	return via.call(ctx, x, params)
}

// stateError turns a failure of the clients' state files, if any, into an error that ends the client.
func stateError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: the files of client_state(): %w", worker.ErrSiteUnusable, err)
}

// Fit implements [worker.Site].
func (p *parent) Fit(ctx context.Context, c worker.SiteCall, r *fedopt.Round[float32]) (measure.Answer, error) {
	return p.fitVia(ctx, p, c, r)
}

// fitVia implements Fit for a caller that leaves the trained parameters at the start of the shared memory.
func (p *parent) fitVia(ctx context.Context, via caller, c worker.SiteCall, r *fedopt.Round[float32]) (measure.Answer, error) {
	answer, err := p.fitThrough(ctx, via, c, r.X)
	if err == nil {
		err = p.readParams(r.Delta)
	}
	if err != nil {
		return measure.Answer{}, err
	}
	p.trained = true
	p.Monitor.NoteTrained()
	r.ToDelta()
	return answer, nil
}

// fitThrough lets a client train, checks its result and keeps its state. The trained parameters stay in shared memory.
func (p *parent) fitThrough(ctx context.Context, via caller, c worker.SiteCall, params []float32) (measure.Answer, error) {
	result, err := p.callClient(ctx, via, "fit", c, params)
	switch f := &p.spec.Federated; {
	case err != nil:
	case p.spec.IsFederated() && result.Examples > f.MaxExamples:
		err = &worker.SiteError{Reason: worker.TooManyExamples,
			Err: attach.ErrUsage.Errorf("fit returned %.0f examples, and federated.max_examples is %.0f: raise that field", result.Examples, f.MaxExamples)}
	case result.Loss == nil && f.Local.Loss == job.LossAtStart:
		err = &worker.SiteError{Reason: "fit returned no loss",
			Err: attach.ErrUsage.Errorf(`the job weights clients by their loss: return the loss of the received parameters from fit, as the metric "loss"`)}
	case result.Stored && p.states != nil:
		err = stateError(p.states.commit(c))
	}
	if err != nil {
		return measure.Answer{}, err
	}
	if result.Loss == nil && p.spec.IsFederated() {
		p.WarnOfMissingLoss(p.spec, c.Client, `return it from fit, or from train, as the metric "loss"`)
	}
	if result.Unchanged {
		p.unchanged.LoadOrStore(c.Client, c.Round)
	} else {
		p.unchanged.Delete(c.Client)
	}
	return p.trimmed(result), nil
}

// Evaluate implements [worker.Site].
func (p *parent) Evaluate(ctx context.Context, c worker.SiteCall, params []float32) (measure.Answer, error) {
	return p.evaluateThrough(ctx, p, c, params)
}

func (p *parent) evaluateThrough(ctx context.Context, via caller, c worker.SiteCall, params []float32) (measure.Answer, error) {
	result, err := p.callClient(ctx, via, "evaluate", c, params)
	if most := p.spec.Federated.MaxExamples; p.Offline && p.spec.IsFederated() && result.Examples > most {
		p.warnOnce("examples", fmt.Sprintf("evaluate returned %.0f examples, and federated.max_examples is %.0f: "+
			"raise that field, or the job halts on a cluster", result.Examples, most))
	}
	return p.trimmed(result), err
}

// trimmed converts r to a [measure.Answer]. It drops the metrics that exceed an answer's limits, and warns once.
func (p *parent) trimmed(r callResult) measure.Answer {
	a := measure.Answer{Examples: r.Examples, Metrics: r.Metrics, Lists: r.Lists, RowShapes: r.RowShapes}
	if r.Loss != nil {
		a.Loss = *r.Loss
	}
	if dropped := a.Trim(); len(dropped) > 0 {
		p.warnOnce("metrics", fmt.Sprintf("%s; these are left out: %.200s", measure.Limits(), strings.Join(dropped, ", ")))
	}
	return a
}
