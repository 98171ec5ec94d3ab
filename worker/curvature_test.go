package worker

import (
	"math"
	"testing"

	"tributary/job"
)

// Batches of unequal size give the curvature of the whole sample, with the same bits on any number of cores.
func TestCurvatureOnCores(t *testing.T) {
	task, err := NewTask(job.Default())
	if err != nil {
		t.Fatal(err)
	}
	a, err := task.LossSurface(2*sampleBatch + 9)
	if err != nil {
		t.Fatal(err)
	}
	params, g, hg := make([]float32, a.size()), make([]float32, a.size()), make([]float32, a.size())
	a.model.Grad(params, a.x, a.y, len(a.y), g)
	a.model.HVP(params, g, a.x, a.y, len(a.y), hg)
	var squares, bend float64
	for i, x := range g {
		squares, bend = squares+float64(x*x), bend+float64(x*hg[i])
	}
	want := a.Curvature(t.Context(), params)
	if !(math.Abs(want.Gradient/math.Sqrt(squares)-1) < 1e-4 && math.Abs(want.Along*squares/bend-1) < 1e-4) {
		t.Errorf("got %+v, want a gradient of %v and %v along it", want, math.Sqrt(squares), bend/squares)
	}
	var forks []*LossSurface
	for range 3 {
		fork, err := a.Fork(task)
		if err != nil {
			t.Fatal(err)
		}
		forks = append(forks, fork)
		if got := a.Curvature(t.Context(), params, forks...); got != want {
			t.Errorf("%d forks: got %+v, want %+v", len(forks), got, want)
		}
	}
}
