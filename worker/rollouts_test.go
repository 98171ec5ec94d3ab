package worker

import (
	"slices"
	"testing"
)

// Rows and shadow may change in place between two calls.
func TestReferenceScoresFollow(t *testing.T) {
	task, err := NewTask(objectiveJob(t, "ppo", "data.name=digits", "world={name: cartpole, games: 2, steps: 16, epochs: 1}"))
	if err != nil {
		t.Fatal(err)
	}
	r, err := task.newRollouts()
	if err != nil {
		t.Fatal(err)
	}
	x, w := draw(1, 8), draw(2, r.now.own)
	for i, changed := range []*float32{new(float32), new(float32), &x[7], &w[len(w)-1]} {
		*changed++
		if m := r.at(w, w); !slices.Equal(m.Reference.Scores(x), m.Now.Scores(x)) {
			t.Errorf("call %d: the reference scores otherwise than a model with its parameters", i)
		}
	}
}
