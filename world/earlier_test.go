package world

import (
	"math"
	"slices"
	"testing"

	"tributary/objective"
)

// Answers have 5 tokens and windows 2, so the first answer ends in the third window, in which the second begins.
func TestEarlierMovesOfOpenAnswers(t *testing.T) {
	l, err := objective.New(objective.Config{Rule: "t_ppo", Hyper: map[string]any{"whole_answers": true, "gamma": 0.5}})
	if err != nil {
		t.Fatal(err)
	}
	s, err := NewSource(Config{Name: "corridor", Games: 2, Steps: 2, Hyper: map[string]any{"length": 5}}, l, 1)
	if err != nil {
		t.Fatal(err)
	}
	var state State
	var seen []float32 // the second game's observations
	for number, tokens := range []int{0, 2, 4, 1, 3, 0} {
		state = advance(t, s, state, 0, uint64(number))
		r := &s.view(state)[0]
		of := func(name string) []float32 { x := r.Column(name); return x[len(x)/2:] }
		want := append(slices.Clone(seen[len(seen)-2*tokens:]), make([]float32, 2*(5-tokens))...)
		if got := of("earlier.observations"); !slices.Equal(got, want) || slices.Index(of("earlier.mask"), 0) != tokens {
			t.Errorf("window %d has the earlier observations %v and the mask %v, want %v", number, got, of("earlier.mask"), want)
		}
		seen = append(seen, of("observations")...)
		for i := 0; number == 2 && i < tokens; i++ {
			want := of("rewards")[0] * float32(math.Pow(0.5, float64(tokens-i)))
			if got := of("earlier.returns")[i]; got != want || want == 0 || of("earlier.old_values")[i] != 7 {
				t.Errorf("token %d has the return %v and the value %v, want %v and 7", i, got, of("earlier.old_values")[i], want)
			}
		}
	}
}
