package plan

import (
	"strings"
	"testing"

	"tributary/job"
	"tributary/layout"
)

// The plan says what an objective needs and costs.
func TestExplainObjective(t *testing.T) {
	for name, want := range map[string]string{
		"":            "",
		"ctr_welfare": "objective      ctr_welfare: click rates by which auctions show the ads that are worth most\n               needs bid and auction of each example\n               forms its own batches, of about 32 examples\n",
		"score":       "a gradient needs 10 more with respect to the inputs, to find adversarial examples\n",
		"road":        "12 parameters of its own: objective.*\n",
	} {
		s := job.Default()
		s.Loss.Rule = name
		p, err := Compile(job.NewRecord(s, []layout.Tensor{{Name: "w", Shape: []int{8}}, {Name: "objective.link", Shape: []int{12}}}))
		if err != nil {
			t.Fatal(err)
		}
		if got := p.Explain(); !strings.Contains(got, want) || name == "" && strings.Contains(got, "objective") {
			t.Errorf("%q: %s\nwant %s", name, got, want)
		}
	}
}
