package peers

import (
	"errors"
	"testing"

	"tributary/fedopt"
)

// A neighbour keeps the first message of a round, so a node without a gradient must have none.
func TestFailedGradientLeavesNoMessage(t *testing.T) {
	ring, err := fedopt.NewTopology("ring", 4, 0, 1)
	if err != nil {
		t.Fatal(err)
	}
	mixer, err := fedopt.NewMixer[float32](fedopt.NetworkRule{Name: "atc", LR: 1}, ring, 1)
	if err != nil {
		t.Fatal(err)
	}
	net, failure, calls := NewNetwork(mixer, 1, 2), errors.New("no data"), 0
	step, err := net.NewFallibleStep(0, []int{0, 1, 2}, func(int) []byte { return net.FirstState([]float32{1}) },
		func(_ []float32, node int, _ uint64, _ []float32) (float64, error) {
			if calls++; node == 1 {
				return 0, failure
			}
			return 0, nil
		})
	if err != nil {
		t.Fatal(err)
	}
	messages := step.Messages()
	if step.Compute(); messages != nil || !errors.Is(step.Err(), failure) || calls != 2 {
		t.Errorf("got the messages %v and the error %v after %d calls; want none, and the failure after 2", messages, step.Err(), calls)
	}
}
