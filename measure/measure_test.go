package measure

import (
	"encoding/json"
	"math"
	"testing"

	"tributary/internal/test/deptest"
)

func TestDeps(t *testing.T) {
	deptest.Pure(t, "github.com/dustin/go-humanize")
}

func TestText(t *testing.T) {
	reward := Measure{"reward", "reward per game", "moves", Higher}
	for _, x := range []struct{ got, want string }{
		{Accuracy.Of(0.97493).String(), "97.49 %"},
		{reward.Of(487.25).String(), "487.2 moves"},
		{Accuracy.Spread(0.9, 0.0123), "90.00 ± 1.23 %"},
		{List([]Value{TestLoss.Of(0.5), Calibration.Of(0.01)}), "loss 0.5000, calibration error 1.00 %"},
	} {
		if x.got != x.want {
			t.Errorf("got %q, want %q", x.got, x.want)
		}
	}
	b, err := json.Marshal(TestLoss.Of(0.5))
	if want := `{"name":"test_loss","title":"test loss","better":"lower","value":0.5}`; err != nil || string(b) != want {
		t.Errorf("got %s, %v, want %s", b, err, want)
	}
}

func TestBeats(t *testing.T) {
	nan := math.NaN()
	for _, x := range []struct {
		m    Measure
		a, b float64
		want bool
	}{{Accuracy, 0.9, 0.8, true}, {Accuracy, 0.8, 0.9, false}, {TestLoss, 0.9, 0.8, false}, {TestLoss, 0.8, 0.9, true}, {TestLoss, 1, 1, false},
		{TestLoss, 9, nan, true}, {Accuracy, nan, 0, false}, {Accuracy, nan, nan, false}} {
		if got := x.m.Beats(x.a, x.b); got != x.want {
			t.Errorf("%s: %v beats %v: %v", x.m.Name, x.a, x.b, got)
		}
	}
}
