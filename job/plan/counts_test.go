package plan

import (
	"math"
	"regexp"
	"slices"
	"strings"
	"testing"

	"tributary/job"
	"tributary/optim"
)

const balanced = `{rule: sgd, hyper: {lr: 1}, groups: [{match: [head.bias], rule: moe_bias}], clip: `

// firstMove returns by how much one step moves the first weight, whose gradient is 0.5, beside loads of 1,000.
func firstMove(t *testing.T, r *job.Record) (move float64, warnings []string) {
	p, err := CompileAlone(r)
	if err != nil {
		t.Fatal(err)
	}
	in := optim.Input[float32]{LR: 1}
	in.G[optim.Grad] = make([]float32, p.Layout.P)
	in.G[optim.Grad][0] = 0.5
	loads := p.Layout.Tensors[len(p.Layout.Tensors)-1]
	copy(in.G[optim.Grad][loads.Offset:], slices.Repeat([]float32{1000}, loads.Len))
	in.G[optim.Grad][loads.Offset] = 2000
	runner := optim.NewRunner(p.Rule, p.Layout, make([]float32, p.Layout.P), optim.RunnerOptions{Shards: 3})
	runner.Step(in)
	if runner.Params()[loads.Offset] >= 0 {
		t.Error("the bias of the busiest expert does not fall")
	}
	return math.Abs(float64(runner.Params()[0])), p.RuleWarnings()
}

func TestClippingLeavesCountsOutOfNewJobs(t *testing.T) {
	for _, clip := range []string{"{norm: 1}", "{value: 1, tensor_norm: 1, norm: 1}"} {
		if move, warnings := firstMove(t, job.NewRecord(network(t, balanced+clip+"}"), nil)); move != 0.5 || warnings != nil {
			t.Errorf("clip %s: the weight moves by %v, want 0.5; warnings: %q", clip, move, warnings)
		}
	}
}

// A job that release 0.6.0 stored clipped the counts. It continues without that, under another numerics version.
func TestStoredJobsStopClippingCounts(t *testing.T) {
	fresh := job.NewRecord(network(t, balanced+"{norm: 1}}"), nil)
	for stored, numerics := range map[string]int{
		`"format":10`:                          job.CorrectedNumerics,
		`"format":11,"clip_skips_counts":true`: fresh.Numerics,
	} {
		text, _ := fresh.Encode()
		text = regexp.MustCompile(`"format":\d+`).ReplaceAll(text, []byte(stored+`,"skips_unused":true`))
		r, err := job.DecodeRecord(text)
		if err != nil {
			t.Fatal(err)
		}
		if move, warnings := firstMove(t, r); move != 0.5 || warnings != nil || !fresh.Same(r) {
			t.Errorf("%s: the weight moves by %v, want 0.5; warnings: %q; the same job: %v", stored, move, warnings, fresh.Same(r))
		}
		text, _ = r.Encode() // as servers pass it on
		if p, err := (Compiler{}).Compile(text); err != nil || p.Numerics != numerics {
			t.Errorf("%s: want numerics version %d, got %+v, %v", stored, numerics, p, err)
		}
	}
}

func TestOtherBoundsWarnOfCounts(t *testing.T) {
	s := network(t, `{rule: sgd, groups: [{match: [head.bias], rule: moe_bias, clip: {norm: 1}}]}`)
	s.Aggregate.Clip = 1
	got := s.CountWarnings()
	if len(got) != 2 || !strings.HasPrefix(got[0], "optimizer.groups[0].clip") || !strings.HasPrefix(got[1], "aggregate.clip") {
		t.Errorf("the warnings are %q", got)
	}
}
