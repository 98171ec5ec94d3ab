package fedopt

import (
	"strings"
	"testing"

	"tributary/internal/core/aggregate"
	"tributary/optim"
)

// Every strategy makes a rule that takes deltas.
func TestStrategies(t *testing.T) {
	for _, s := range Strategies {
		rule, err := optim.New[float32](s.Rule, s.Hyper)
		if err == nil {
			_, err = optim.OfDelta(rule)
		}
		if err == nil {
			_, err = aggregate.New[float32](s.Aggregate, 10)
		}
		if err != nil {
			t.Errorf("%s: %v", s.Name, err)
		}
	}
	if s, err := Find("scaffold"); err != nil || s.Name != "SCAFFOLD" {
		t.Errorf("in small letters: %v, %v", s, err)
	}
	if _, err := Find("fedadm"); err == nil || !strings.Contains(err.Error(), `did you mean "FedAdam"`) {
		t.Errorf("a slip: %v", err)
	}
}
