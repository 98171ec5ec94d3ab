package main

import (
	"math"
	"os"
	"strings"
	"testing"

	"tributary/internal/builtin/curves"
	"tributary/internal/sim/trial"
)

// The custom game and search method work, and the pages show them as they are.
func TestCustomRules(t *testing.T) {
	for file, page := range map[string]string{"own_way.go": "internals/extending.md", "own_game.go": "internals/extending.md"} {
		code, _ := os.ReadFile(file)
		text, _ := os.ReadFile("../../docs/" + page)
		if _, body, ok := strings.Cut(string(code), "func init"); !ok || !strings.Contains(string(text), body) {
			t.Errorf("docs/%s does not show %s", page, file)
		}
	}
	task, err := taskOf("objective=budget")
	if err != nil {
		t.Fatal(err)
	}
	if z, err := trial.Run(t.Context(), task, nil); err != nil || math.Abs(float64(z[0])-0.25) > 1e-5 {
		t.Errorf("%v, %v, want x = 1/4", z, err)
	}
	var best curves.Line
	_, err = (&run{ctx: t.Context()}).measure(&best, "", "objective=budget; steps=9; search={by: climb, trials: 12, minimise: residual, over: [{field: optimizer.hyper.lr, from: 0, to: 1}]}")
	if err != nil || !(best.Y[11] < best.Y[3]) {
		t.Errorf("%v, %v, want better trials than the first ones", best.Y, err)
	}
}
