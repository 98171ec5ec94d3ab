package plan

import (
	"math"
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
	if r.ClipSkipsCounts && runner.Params()[loads.Offset] >= 0 {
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

func TestStoredJobsKeepClippingCounts(t *testing.T) {
	fresh := job.NewRecord(network(t, balanced+"{norm: 1}}"), nil)
	stored := *fresh
	stored.ClipSkipsCounts = false // as release 0.6.0 submitted it
	if move, warnings := firstMove(t, &stored); move > 0.001 || len(warnings) != 1 || !strings.HasPrefix(warnings[0], "optimizer.clip includes") {
		t.Errorf("the weight moves by %v, want the clipped step; warnings: %q", move, warnings)
	}
	if !fresh.Same(&stored) {
		t.Error("the same script no longer resumes its stored job")
	}
}

func TestOtherBoundsWarnOfCounts(t *testing.T) {
	s := network(t, `{rule: sgd, groups: [{match: [head.bias], rule: moe_bias, clip: {norm: 1}}]}`)
	s.Aggregate.Clip = 1
	got := job.NewRecord(s, nil).CountWarnings()
	if len(got) != 2 || !strings.HasPrefix(got[0], "optimizer.groups[0].clip") || !strings.HasPrefix(got[1], "aggregate.clip") {
		t.Errorf("the warnings are %q", got)
	}
}
