package watch

import (
	"math"
	"testing"
)

func TestLossOfAPolicyMayRise(t *testing.T) {
	l := Loss{MayRise: true}
	for step := range uint64(1000) {
		l.Add(step+1, float64(step+1))
	}
	if l.Bad() != nil {
		t.Error(l.Bad())
	}
}

func TestLossUsesTheUnitOfItsJob(t *testing.T) {
	l := Loss{Unit: "round"}
	l.Add(50, math.NaN())
	if want := "The loss is not finite since round 50"; l.Bad() == nil || l.Bad().Text != want {
		t.Errorf("got %v, want %q", l.Bad(), want)
	}
}

// addLosses adds the loss x for n further steps to both l and h.
func addLosses(l *Loss, h *History, step *uint64, n int, x float64) (warnings int) {
	for range n {
		*step++
		l.Add(*step, x)
		h.Add("loss", 1, *step, 0, x)
		if l.Bad() != nil {
			warnings++
		}
	}
	return warnings
}

// The levels are those of the digits at a constant learning rate, whose converged loss has bursts of 25 times its best.
func TestOnlyADivergenceRaisesTheWarning(t *testing.T) {
	for _, newCoordinator := range []bool{false, true} {
		var l Loss
		var h History
		var step uint64
		for i, phase := range []struct {
			steps       int
			loss        float64
			least, most int // of the steps with a warning
		}{
			{5, 2.3, 0, 0}, {50, 0.3, 0, 0}, {7000, 0.004, 0, 0},
			{100, 0.004, 0, 0}, {100, 0.1, 0, 0}, {100, 0.004, 0, 0}, // a burst
			{1, 1000, 0, 0}, {100, 0.004, 0, 0}, // one bad batch
			{200, 2.3, 170, 200},                       // a divergence
			{100, 0.5, 100, 100}, {100, 0.6, 100, 100}, // around the limit
			{100, 0.1, 0, lossOver}, // a recovery
		} {
			if newCoordinator && (i == 3 || i == 9) {
				l = Loss{}
				l.Continue(&h)
			}
			if n := addLosses(&l, &h, &step, phase.steps, phase.loss); n < phase.least || n > phase.most {
				t.Errorf("new coordinator %v, phase %d: %d warnings, want %d to %d", newCoordinator, i, n, phase.least, phase.most)
			}
		}
	}
}
