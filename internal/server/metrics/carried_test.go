package metrics

import (
	"testing"
	"time"
)

func TestCarriedFollowsTheLatestSteps(t *testing.T) {
	var c carried
	now, steps := time.Unix(1e9, 0), uint64(0)
	for _, phase := range []struct {
		travelled, saved  uint64
		stepBytes, saving float64
	}{{1000, 0, 0, 0}, {600, 400, 600, 0.4}, {1000, 0, 0, 0}} {
		for range 4 * (carriedMarks + 1) {
			c.total.travelled += phase.travelled
			c.total.saved += phase.saved
			now, steps = now.Add(markEvery/4), steps+1
			c.stepped(now, steps)
		}
		if stepBytes, saving := c.recent(); stepBytes != phase.stepBytes || saving != phase.saving {
			t.Errorf("%+v: %v bytes in a step, and a saving of %v", phase, stepBytes, saving)
		}
	}
}
