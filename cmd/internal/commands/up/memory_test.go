package up

import (
	"fmt"
	"strings"
	"testing"

	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
	"tributary/layout"
)

// A job that does not fit into memory is refused before it starts. If fewer workers would fit, the message proposes
// that.
func TestFits(t *testing.T) {
	s := job.Default()
	s.Name, s.Workers, s.Ranks, s.Servers = "large", 64, 64, 1
	p, err := plan.Compile(job.NewRecord(s, []layout.Tensor{{Name: "w", Shape: []int{250e6}}}))
	if err != nil {
		t.Fatal(err)
	}
	need := p.Together(true)
	if need < 64e9 || need > 100e9 { // The gradients alone take 64 GB.
		t.Fatalf("the job is estimated at %d bytes", need)
	}
	for _, c := range []struct {
		have  int64
		want  string
		fewer bool
	}{{0, "", false}, {need, "", false}, {need - 1, "GB here", true}, {24e9, "there are 24 GB here", false}} {
		switch err := fits(p, true, c.have); {
		case c.want == "" && err != nil, c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "--set workers=1") != c.fewer):
			t.Errorf("with %d bytes: %v, want %q", c.have, err, c.want)
		}
	}
}

// The settings that the refusal recommends make the job fit, and keep its ranks.
func TestFewerWorkersFit(t *testing.T) {
	compile := func(sets ...string) *plan.Pipeline {
		s := job.Default()
		if err := jobfile.Apply(s, append([]string{"workers=64", "ranks=0", "servers=1"}, sets...)...); err != nil {
			t.Fatal(err)
		}
		p, err := plan.Compile(job.NewRecord(s, []layout.Tensor{{Name: "w", Shape: []int{250e6}}}))
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	before := compile()
	have := before.Together(true) - 1
	_, advice, _ := strings.Cut(fmt.Sprint(fits(before, true, have)), "serve the same ranks (--set ")
	advice, _, _ = strings.Cut(advice, ")")
	after := compile(strings.Split(advice, " --set ")...)
	if err := fits(after, true, have); err != nil || after.Ranks != before.Ranks {
		t.Errorf("with %s: %d ranks after %d, %v", advice, after.Ranks, before.Ranks, err)
	}
}
