package trial

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"tributary/internal/test/tier"
	"tributary/optim"
)

// A trial has the same result as a cluster for every rule that takes one gradient, with the model and schedule of the
// built-in job. Without TRIBUTARY_LONG=1, only every eighth rule is tested.
func TestEveryRuleAsOnACluster(t *testing.T) {
	for i, name := range optim.Names() {
		r, err := optim.New[float32](name, nil)
		if err != nil {
			t.Fatal(err)
		}
		if s := r.Spec(); !slices.Equal(s.AllRoles(), []optim.Role{optim.Grad}) || s.Compete != (optim.Competition{}) || i%8 > 0 && !tier.IsLong() {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			task := taskWith(t, "model={kind: mlp, hidden: [128]}; ranks=4; steps=6; shards=3; eval.every=0; checkpoint.every=0; optimizer.schedule={kind: cosine, warmup: 2}; optimizer.rule="+name)
			if want, _ := ending(t, task); !slices.Equal(want, onCluster(t, task, 0)) {
				t.Error("the parameters differ from those of a cluster")
			}
		})
	}
}

// The ranks' estimates add up to one estimate for one batch, however many ranks share the coordinates.
func TestCoordinatesJoin(t *testing.T) {
	const sets = smallNet + "estimate=coordinates; steps=3; batch=4; ranks="
	want, _ := ending(t, taskWith(t, sets+"1"))
	for _, ranks := range []int{2, 3, 7} {
		if got, _ := ending(t, taskWith(t, fmt.Sprint(sets, ranks))); !slices.Equal(got, want) {
			t.Errorf("%d ranks give another model than one", ranks)
		}
	}
}

func TestTooManyCoordinates(t *testing.T) {
	if _, err := compiled("model={kind: mlp, hidden: [13334]}; estimate=coordinates; ranks=2"); err == nil || !strings.Contains(err.Error(), " hours; want more ranks") {
		t.Errorf("got %v, want the hours that it would take", err)
	}
}
