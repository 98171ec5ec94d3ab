package watch

import "testing"

func TestLossOfAPolicyMayRise(t *testing.T) {
	l := Loss{MayRise: true}
	for step := range uint64(1000) {
		l.Add(step+1, float64(step+1))
	}
	if l.Bad() != nil {
		t.Error(l.Bad())
	}
}
