package plan_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
)

func TestStepsOfNodes(t *testing.T) {
	const small, large = 1 << 18, 1<<18 + 1
	for _, x := range []struct {
		params, rounds int
		sets           []string
		want           string // the rounds of a step, checkpoint.every, eval.every, and the end of the warning
	}{
		{small, 1000, nil, "10 10 10"},
		{small, 101, nil, "1 10 10"},
		{small, 1000, []string{"checkpoint.every=100", "eval.every=100"}, "10 100 100"},
		{small, 1000, []string{"decentralized.rule=gradient_tracking"}, "50 50 50"},
		{large, 1000, nil, "50 50 50"},
		{large, 120, nil, "40 80 80"},
		{large, 7, nil, "7 56 56"},
		{large, 1000, []string{"eval.every=10"}, "10 50 10"},
		{large, 1000, []string{"checkpoint.every=0", "eval.every=20"}, "20 0 20"},
		{large, 101, nil, "1 50 50 steps of 50 rounds, start a new job with decentralized.rounds=100"},
		{large, 120, []string{"checkpoint.every=105", "eval.every=3"}, "3 105 3 steps of 40 rounds, start a new job with checkpoint.every=120 and eval.every=40"},
	} {
		compile := func(sets []string) *plan.Pipeline {
			s, err := jobfile.Parse(fmt.Appendf(nil, "{name: j, data: {name: none}, model: {kind: tensors, tensors: [{name: w, shape: [%d]}]}, "+
				"decentralized: {rule: atc, nodes: 2, rounds: %d}}", x.params, x.rounds))
			for _, set := range sets {
				if err == nil {
					err = jobfile.Set(s, set)
				}
			}
			if err != nil {
				t.Fatal(err)
			}
			given := func(field string) bool {
				return slices.ContainsFunc(sets, func(set string) bool { return strings.HasPrefix(set, field) })
			}
			p, err := plan.Compile(plan.WithNodeIntervals(job.NewRecord(s, nil), given))
			if err != nil {
				t.Fatal(err)
			}
			return p
		}
		p := compile(x.sets)
		_, advice, _ := strings.Cut(p.Warning, ": for ")
		if got := strings.TrimSpace(fmt.Sprintln(p.Stride, p.Spec.Checkpoint.Every, p.Spec.Eval.Every, advice)); got != x.want {
			t.Errorf("%d parameters, %d rounds, %v: got %q, want %q", x.params, x.rounds, x.sets, got, x.want)
		}
		if p.Anew != p.Network.Large || p.Anew != (4*p.Network.StateLen > 1<<20) {
			t.Errorf("a state of %d values: Anew is %v, and Large %v", p.Network.StateLen, p.Anew, p.Network.Large)
		}
		if _, better, ok := strings.Cut(advice, " with "); ok {
			if p := compile(strings.Split(better, " and ")); p.Warning != "" || !strings.HasPrefix(advice, fmt.Sprint("steps of ", p.Stride)) {
				t.Errorf("with %s, a step has %d rounds: %s", better, p.Stride, p.Warning)
			}
		}
	}
}
