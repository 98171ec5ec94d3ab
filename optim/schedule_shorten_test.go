package optim

import (
	"math"
	"reflect"
	"testing"
)

// A shortened schedule is valid at every length, and at a tenth of the length it has the rates of every tenth update.
func TestShortenedSchedule(t *testing.T) {
	const was = 1000
	rates := make([]float64, was)
	for i := range rates {
		rates[i] = 1 - float64(i)/was
	}
	all := func() []ScheduleSpec {
		return []ScheduleSpec{
			{Kind: "constant", Warmup: 100, WarmupFrom: 0.1, Factor: 0.5, Over: 300},
			{Kind: "step", Every: 200}, {Kind: "step", Milestones: []uint64{300, 310, 800}},
			{Kind: "exponential", Factor: 0.995}, {Kind: "exponential", Factor: 0.5, Every: 125},
			{Kind: "cosine", Warmup: 100, Over: 500}, {Kind: "cosine_restarts", Every: 100, Growth: 2}, {Kind: "inverse_sqrt", Warmup: 200},
			{Kind: "wsd", Warmup: 100, Decay: 900}, {Kind: "one_cycle"},
			{Kind: "table", Rates: rates}, {Kind: "table", Rates: []float64{1, 0.2, 0.6}, Milestones: []uint64{0, 400, 900}},
			{Kind: "stages", Stages: []ScheduleSpec{{Warmup: 100, Length: 200}, {Kind: "wsd", Decay: 400, Length: 700}, {Kind: "linear"}}},
			{Kind: "product", Warmup: 100, Product: []ScheduleSpec{{Kind: "wsd", Decay: 500}, {Kind: "step", Every: 300}}},
		}
	}
	for i, s := range all() {
		for now := uint64(3); now < was; now++ {
			if _, err := s.Shortened(was, now).New(1, now); err != nil {
				t.Fatalf("schedule %d in %d updates: %v", i, now, err)
			}
		}
		if !reflect.DeepEqual(s, all()[i]) {
			t.Errorf("Shortened changed schedule %d", i)
		}
		long, _ := s.New(1, was)
		short, _ := s.Shortened(was, was/10).New(1, was/10)
		for u := range uint64(was / 10) {
			if got, want := short(u+1), long(10*u+1); math.Abs(got-want) > 0.1 { // a warm-up of 10 updates begins at 0.1
				t.Errorf("schedule %d: rate %v in update %d, want %v", i, got, u+1, want)
			}
		}
	}
}
