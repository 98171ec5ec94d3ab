package coord

import (
	"testing"

	"tributary/internal/core/privacy"
	"tributary/internal/core/round"
)

// The clients' answers have no noise, so the hooks of a private job must not see them.
func TestOnlyPublicJobsShowAnswersToHooks(t *testing.T) {
	private, err := privacy.NewPlan(privacy.Settings{
		Epsilon: 100, Delta: 1e-5, Clip: 1, Noise: 1, Clients: 2, Expected: 2, Rounds: 5,
	})
	if err != nil {
		t.Fatal(err)
	}
	for plan, answers := range map[*privacy.Plan]int{nil: 2, private: 0} {
		o := registry(t, func(c *Config) { c.Steered, c.Privacy, c.Secret = true, plan, privacy.Key{1} })
		o.ready()
		o.sites("a", "b")
		o.steer(&round.Reply{ID: o.steer(nil).ID})
		for rank, member := range o.opened(0, 0).Ranks[:2] {
			o.reportFit(0, rank, member, 7, `{"age":42}`)
		}
		if q := o.steer(nil); q == nil || q.Round != 1 || q.Clients != nil || len(q.Fit)+len(q.Evaluation) != answers {
			t.Errorf("the question after round 1 is %+v, want one with %d answers", q, answers)
		}
	}
}
