package federation

import (
	"context"
	"errors"
	"os"
	"sync/atomic"
	"unsafe"

	"tributary/cmd/internal/bridge/attach"
	"tributary/fedopt"
	"tributary/internal/sim/federated"
	"tributary/measure"
	"tributary/worker"
)

// maxLanes limits the calls of a simulation that are under way at a time.
const maxLanes = 1024

// lanePlace tells the parent which lane makes a call, and where the lane's vectors begin in region 0, in bytes.
type lanePlace struct {
	Index   int `json:"index"`
	Params  int `json:"params"`
	Trained int `json:"trained"`
}

// lanes lets the parent work on several calls of fit or evaluate at a time. Region 0 begins with the vector of all
// other calls, which are made only while the lanes are idle. The vectors of the lanes follow it.
type lanes struct {
	parent *parent
	memory []byte
	all    []*lane
}

// lane has one call under way at a time. It implements [federated.Lane].
type lane struct {
	lanes     *lanes
	place     lanePlace
	params    []float32 // The parent leaves them intact, so it can repeat a call whose process has died.
	trained   []float32
	holds     paramsVersion // the contents of params
	waiting   atomic.Bool   // whether a call has no result yet
	result    chan callResult
	corrector *corrector // nil unless the job's strategy changes the local steps
}

// paramsVersion identifies the parameters of a call. A vector changes only between rounds, or between a round's
// training and its evaluation.
type paramsVersion struct {
	address uintptr // It is no pointer, so that an idle lane keeps no old vector alive.
	round   uint64
	method  string
}

// newLanes extends the shared memory by n lanes for a model with the given number of parameters.
func newLanes(p *parent, n, params int) (*lanes, error) {
	vectors := 2
	if p.spec.ChangesLocalSteps() {
		vectors += correctorVectors
	}
	page := os.Getpagesize()
	stride := (4*params + page - 1) / page * page
	memory, err := p.Conn.Memory.Map(stride * (1 + vectors*n))
	if err != nil {
		return nil, err
	}
	at := 0
	allocate := func() ([]float32, int) {
		at += stride
		return unsafe.Slice((*float32)(unsafe.Pointer(&memory[at])), params), at
	}
	ls := &lanes{parent: p, memory: memory}
	for i := range n {
		l := &lane{lanes: ls, place: lanePlace{Index: i}, result: make(chan callResult, 1)}
		l.params, l.place.Params = allocate()
		l.trained, l.place.Trained = allocate()
		if l.corrector, err = newCorrector(p, l, l.trained, allocate); err != nil {
			return nil, errors.Join(err, ls.close())
		}
		ls.all = append(ls.all, l)
	}
	return ls, nil
}

func (ls *lanes) list() (list []federated.Lane) {
	for _, l := range ls.all {
		list = append(list, l)
	}
	return list
}

func (ls *lanes) close() error { return attach.Unmap(ls.memory) }

// deliver passes the parent's answer q to the lane that it names.
func (ls *lanes) deliver(q *returnRequest) error {
	if q.Lane < 0 || q.Lane >= len(ls.all) || !ls.all[q.Lane].waiting.Swap(false) {
		return attach.ErrUsage.Errorf("%w: %q names lane %d, which has no call", worker.ErrSiteUnusable, opReturn, q.Lane)
	}
	ls.all[q.Lane].result <- q.Result
	return nil
}

// call is like [parent.call]. Whichever waiting lane reads an answer delivers it.
func (l *lane) call(_ context.Context, c call, params []float32) (callResult, error) {
	p := l.lanes.parent
	if v := (paramsVersion{uintptr(unsafe.Pointer(&params[0])), c.Round, c.Method}); v != l.holds {
		copy(l.params, params)
		l.holds = v
	}
	c.Lane = &l.place
	l.waiting.Store(true)
	p.sendCall(c)
	for {
		select {
		case result := <-l.result:
			return result, result.err()
		case line, ok := <-p.lines:
			q, err := parseReturn(line, ok)
			if err == nil {
				err = l.lanes.deliver(q)
			}
			if err != nil {
				return callResult{}, err
			}
		}
	}
}

// Train implements [federated.Lane]. The parent of a simulation reports a failure only to have the client left out.
func (l *lane) Train(ctx context.Context, c worker.SiteCall, r *fedopt.Round[float32]) ([]float32, measure.Answer, error) {
	trained, answer, err := l.train(ctx, c, r)
	if failed := (*worker.SiteError)(nil); errors.Is(err, errCallFailed) && errors.As(err, &failed) {
		err = &federated.LeftOut{Reason: failed.Reason, Err: err}
	}
	return trained, answer, err
}

func (l *lane) train(ctx context.Context, c worker.SiteCall, r *fedopt.Round[float32]) ([]float32, measure.Answer, error) {
	if l.corrector != nil {
		answer, err := l.corrector.fit(ctx, c, r)
		return l.trained, answer, err
	}
	answer, err := l.lanes.parent.fitThrough(ctx, l, c, r.X)
	return l.trained, answer, err
}

// Fit implements [worker.Site].
func (l *lane) Fit(ctx context.Context, c worker.SiteCall, r *fedopt.Round[float32]) (measure.Answer, error) {
	trained, answer, err := l.train(ctx, c, r)
	if err == nil {
		copy(r.Delta, trained)
		r.ToDelta()
	}
	return answer, err
}

// Evaluate implements [worker.Site].
func (l *lane) Evaluate(ctx context.Context, c worker.SiteCall, params []float32) (measure.Answer, error) {
	return l.lanes.parent.evaluateThrough(ctx, l, c, params)
}
