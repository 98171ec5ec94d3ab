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
