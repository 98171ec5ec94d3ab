package faults

import (
	"fmt"
	"io"
	"runtime/debug"
	"time"
)

// Result is the outcome of one seed.
type Result struct {
	Seed   uint64        `json:"seed"`
	OK     bool          `json:"ok"`
	Fault  string        `json:"fault,omitempty"` // the guarantee that was violated, or a panic and its stack
	Plan   string        `json:"plan"`
	Hash   string        `json:"trace_hash"`
	Took   time.Duration `json:"virtual_ns"`
	Counts Counts        `json:"counts"`
	Replay string        `json:"replay,omitempty"` // the command that traces a failing seed
}

// Run runs one seed. trace, if not nil, gets one readable line per event; the
// result is the same with and without it.
func Run(seed uint64, trace io.Writer) Result { return run(NewPlan(seed), trace) }

func run(p Plan, trace io.Writer) (res Result) {
	res = Result{Seed: p.Seed, Plan: p.String()}
	defer res.conclude()
	w, err := runPlan(p, trace)
	if err == nil {
		res.Hash, res.Took, res.Counts = fmt.Sprintf("%016x", w.hash), w.now, w.counts
		res.Fault = w.fault
	} else {
		res.Fault = err.Error()
	}
	if res.Fault == "" && !p.waitsByDesign() && (p.Clients > 0 || p.Seed%8 == 1) {
		if err := checkNoTimers(p, trace); err != nil {
			res.Fault = err.Error()
		}
	}
	if res.Fault == "" && p.Study.Lapses {
		if err := checkLapses(p, trace); err != nil {
			res.Fault = err.Error()
		}
	}
	return res
}

// conclude completes the result of a run, and turns a panic of the run into a violation. It must be deferred.
func (r *Result) conclude() {
	if cause := recover(); cause != nil {
		r.Fault = fmt.Sprintf("panic: %v\n%s", cause, debug.Stack())
	}
	r.OK = r.Fault == ""
	if !r.OK {
		r.Replay = fmt.Sprintf("go run ./cmd/ps faults --from %d --seeds 1 --trace", r.Seed)
	}
}

// runPlan runs a plan. If the results are independent of timing and faults ([Plan.Exact]), it first runs the same job
// without faults, as the reference.
func runPlan(p Plan, trace io.Writer) (*world, error) {
	var g *golden
	if p.Exact() {
		var err error
		if g, err = newGolden(p); err != nil {
			return nil, err
		}
	}
	w, err := newWorld(p, g, trace)
	if err != nil {
		return nil, err
	}
	w.printf("seed %d: %s", p.Seed, p)
	w.begin()
	w.run()
	if w.fault == "" {
		w.audit.end()
	}
	return w, nil
}
