package train

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
)

// TestHardGolden replays the cases of useful.json: the examples that are seen twice.
func TestHardGolden(t *testing.T) {
	file := "testdata/golden/useful.json"
	if dir := os.Getenv("TRIBUTARY_GOLDEN"); dir != "" {
		file = filepath.Join(dir, "rl", "useful.json")
	}
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var f struct {
		Cases []struct {
			Name     string
			Outputs  [][]float32
			Labels   []int32
			Losses   []float64 `json:"example_losses"`
			Upsample []int
		}
	}
	if err := json.Unmarshal(b, &f); err != nil || len(f.Cases) == 0 {
		t.Fatalf("%d cases: %v", len(f.Cases), err)
	}
	for _, c := range f.Cases {
		t.Run(c.Name, func(t *testing.T) {
			var outputs []float32
			for _, row := range c.Outputs {
				outputs = append(outputs, row...)
			}
			for i, hard := range Hard(outputs, len(c.Outputs[0]), c.Labels, c.Losses) {
				if hard != (c.Upsample[i] == 1) {
					t.Errorf("example %d is hard: %v, want %v", i, hard, c.Upsample[i] == 1)
				}
			}
		})
	}
}

// A class that cannot be split into two clusters has no hard examples.
func TestHardEdges(t *testing.T) {
	if got := Hard([]float32{1, 2, 1, 2, 1, 2, 5, 5}, 2, []int32{0, 0, 0, 1}, []float64{1, 2, 3, 9}); got[0] || got[1] || got[2] || got[3] {
		t.Errorf("equal outputs and a class of one: %v", got)
	}
	if got := Hard(nil, 2, nil, nil); len(got) != 0 {
		t.Errorf("of nothing: %v", got)
	}
}
