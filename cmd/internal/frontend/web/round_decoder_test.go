package web

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"tributary/cmd/internal/local/rundir"
	"tributary/internal/core/privacy"
	"tributary/internal/core/watch"
	"tributary/measure"
)

// fullRound returns a round that has every kind of field, with a metric of the given name.
func fullRound(name string, x float64) watch.Round {
	return watch.Round{Round: 7, Voids: 1, Time: 3, Loss: x, Accuracy: 0.5, TestLoss: 4, Clients: []watch.Drawn{{Outcome: watch.TooLate, Loss: 99}},
		Measures:   []measure.Value{measure.Calibration.Of(0.25), {Measure: measure.Measure{Name: name, Title: name}, Value: x}},
		FitMetrics: map[string]float64{name: x, "round": 5}, ClientMetrics: map[string]float64{"clients": 6},
		FitSums: map[string][]float64{name: {x, 1}}, Unsummed: []string{name}, Privacy: &privacy.Report{},
		Judged: &watch.Judged{Judges: 2, ClientAccuracy: new(0.75), ClientLoss: 8}, Apart: &watch.Apart{Distance: 9, Worst: 0.125}}
}

// The decoder finds the same metrics as encoding/json, and none in a line that was cut off.
func FuzzRoundDecoder(f *testing.F) {
	for _, name := range []string{"dice", "a}],b", `"value":`, "a<b\\", "größe", ""} {
		f.Add(name, 1e-300, false)
		f.Add(name, -2.5, true)
	}
	f.Fuzz(func(t *testing.T, name string, x float64, private bool) {
		round := fullRound(name, x)
		if !private {
			round.Privacy = nil
		}
		line, err := json.Marshal(round)
		var want watch.Round
		if err != nil || json.Unmarshal(line, &want) != nil {
			return
		}
		var d roundDecoder
		for range 2 { // The second time, the measures are known.
			got, ok := d.decode(line)
			if !ok || got.Round != want.Round || got.Time != want.Time || !slices.Equal(roundValues(&got), roundValues(&want)) {
				t.Errorf("%s: got %v", line, roundValues(&got))
			}
			if name == "dice" && d.failed {
				t.Errorf("an ordinary line takes the slow path: %s", line)
			}
		}
		for n := range min(len(line), 2000) {
			if _, ok := d.decode(line[:n]); ok {
				t.Errorf("%s is taken for a round", line[:n])
			}
		}
		d.decode([]byte(name)) // No line may crash it.
	})
}

// BenchmarkReadRounds reads the curves of a run with 1,000 rounds of ten clients. Its baseline only decodes the lines.
func BenchmarkReadRounds(b *testing.B) {
	var file []byte
	var lines [][]byte
	for i := range 1000 {
		x := rand.Float64()
		line, _ := json.Marshal(watch.Round{Round: uint64(i + 1), Loss: x, Accuracy: x, TestLoss: x, FitMetrics: map[string]float64{"accuracy": x},
			Clients:  slices.Repeat([]watch.Drawn{{Examples: 100, Loss: x, Outcome: watch.Counted}}, 10),
			Measures: []measure.Value{measure.Accuracy.Of(x), measure.TestLoss.Of(x)}})
		file, lines = fmt.Appendf(file, "%s\n", line), append(lines, line)
	}
	f := &folder{root: b.TempDir(), dir: "."}
	if err := os.WriteFile(filepath.Join(f.root, rundir.RoundsFile), file, 0o644); err != nil {
		b.Fatal(err)
	}
	b.Run("curves", func(b *testing.B) {
		for b.Loop() {
			t := traceFile{tail: tail{name: rundir.RoundsFile}}
			for t.round < 1000 {
				t.update(f, t.addRound)
			}
		}
	})
	b.Run("encoding-json", func(b *testing.B) {
		for b.Loop() {
			for _, line := range lines {
				if err := json.Unmarshal(line, new(watch.Round)); err != nil {
					b.Fatal(err)
				}
			}
		}
	})
}
