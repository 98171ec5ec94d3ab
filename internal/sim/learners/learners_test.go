package learners

import (
	"math"
	"strings"
	"testing"
	"time"

	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
)

func record(fields string) (*job.Record, error) {
	s, err := jobfile.Parse([]byte("{model: {kind: tensors, tensors: [{name: w, shape: [1000]}]}, data: {name: none}, chunk: 125, " + fields + "}"))
	if err != nil {
		return nil, err
	}
	return job.NewRecord(s, nil), nil
}

func compile(t *testing.T, how func(*job.Record) (*plan.Pipeline, error), fields string) *plan.Pipeline {
	t.Helper()
	rec, err := record(fields)
	if err != nil {
		t.Fatal(err)
	}
	p, err := how(rec)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func simulate(t *testing.T, fields string) Result {
	t.Helper()
	p := compile(t, plan.CompileAlone, fields)
	res, err := Run(t.Context(), p, p.Spec.Learners, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%+v", res)
	return res
}

// With n machines of availability A, the goodput of DiLoCo is A, and that of a data-parallel job is Aⁿ.
func TestClosedForms(t *testing.T) {
	for _, x := range []struct {
		fields string
		a, n   float64
	}{
		{"steps: 1500, learners: {count: 12, mtbf: 9m, repair: 1m}", 0.9, 12},
		{"steps: 50, learners: {count: 200, mtbf: 4m, repair: 1m}", 0.8, 200},
	} {
		p := compile(t, plan.CompileAlone, "diloco: {every: 4, fragments: 2}, "+x.fields)
		res, err := LongRun(t.Context(), p, p.Spec.Learners)
		if err != nil || res.Failures < 2000 {
			t.Fatalf("%s: %+v, %v: want thousands of failures", x.fields, res, err)
		}
		if math.Abs(res.Goodput-x.a) > 0.02 || math.Abs(res.DataParallel-math.Pow(x.a, x.n)) > 0.02 {
			t.Errorf("%s: want goodputs %v and %.3f", x.fields, x.a, math.Pow(x.a, x.n))
		}
	}
}

// A round takes 10 s here, and an update has 4,000 bits.
func TestSlowLearners(t *testing.T) {
	const job, rounds = "steps: 50, diloco: {every: 80, fragments: 8}, learners: ", 400
	res := simulate(t, job+"{count: 2, uplink: [1000, 0.00016]}")
	if allowed := rounds * 10 / 25; res.Counted-rounds < allowed*8/10 || res.Took > (rounds+1)*10*time.Second {
		t.Errorf("a slow uplink has to count nearly %d times, and hold nobody up", allowed)
	}
	if res := simulate(t, job+"{count: 3, uplink: 0.00016}"); res.Goodput < 0.95 {
		t.Error("rounds have to follow uplinks that are all slow")
	}
	if res := simulate(t, job+"{count: 4, speed: [1, 0.7, 0.3, 0.03]}"); res.Counted < 4*rounds*9/10 {
		t.Error("learners of any speed have to take part")
	}
}

func TestTraining(t *testing.T) {
	p := compile(t, plan.CompileAlone, "steps: 60, diloco: {every: 8, fragments: 4}, encoding: {push: int4, pull: int4}, learners: {count: 3, lr: 0.01, mtbf: 3m, repair: 20s}")
	toOne := func(x []float32, _ int, _ uint64, g []float32) float64 {
		for i := range x {
			g[i] = x[i] - 1
		}
		return 0
	}
	train, err := NewTraining(p, make([]float32, p.Layout.P), toOne, func(uint64, float64, time.Duration) error { return nil })
	if err == nil {
		_, err = Run(t.Context(), p, p.Spec.Learners, train)
	}
	if err != nil {
		t.Fatal(err)
	}
	for i, w := range train.Params {
		if !(math.Abs(float64(w-1)) < 0.1) {
			t.Fatalf("parameter %d ends at %v, want 1", i, w)
		}
	}
}

func TestRefusedJobs(t *testing.T) {
	for fields, want := range map[string]string{
		"diloco: {every: 4, fragments: 5}":                   "want 1 to every = 4",
		"diloco: {}, closing: {late: count}":                 "send early instead",
		"diloco: {}, optimizer: {rule: sam}":                 "more than one push",
		"diloco: {}, optimizer: {rule: muon}":                "whole tensors",
		"diloco: {}, optimizer: {rule: adafactor}":           "whole tensors",
		"diloco: {}, closing: {quorum: 65}":                  "0 (half of the learners) to 64",
		"diloco: {}, optimizer: {rule: sam, hyper: {lr: 1}}": "more than one push",
		"encoding: {pull: int4}":                             "diloco.fragments",
		"learners: {speed: 0}":                               "learners.speed",
	} {
		if _, err := record(fields); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v, want %q", fields, err, want)
		}
	}
}

func TestPath(t *testing.T) {
	path := compile(t, plan.CompileAlone, "diloco: {}").Path()
	if !strings.Contains(path, "drop the update if not) → weigh by tokens²/steps") {
		t.Error(path)
	}
}
