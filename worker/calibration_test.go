package worker

import (
	"math"
	"testing"

	"tributary/internal/builtin/dataset"
	"tributary/job"
)

// A model without knowledge of two classes is half sure of the first one: calibrated where
// half of the examples are of it, and as far off as the share differs elsewhere.
func TestCalibration(t *testing.T) {
	s := job.Default()
	s.Workers = 1
	for _, c := range []struct {
		first int // of 8 examples
		want  float64
	}{{4, 0}, {8, 0.5}, {2, 0.25}} {
		x := &dataset.Examples{X: make([]float32, 16), Y: make([]int32, 8), N: 8, Dim: 2, Classes: 2}
		for i := c.first; i < 8; i++ {
			x.Y[i] = 1
		}
		task, err := TaskOn(s, &dataset.Set{Train: x, Test: x})
		if err != nil {
			t.Fatal(err)
		}
		got, err := task.Calibration(make([]float32, 6))
		if err != nil || math.Abs(got-c.want) > 1e-12 {
			t.Errorf("%d of 8 right: %v, %v, want %v", c.first, got, err, c.want)
		}
	}
}
