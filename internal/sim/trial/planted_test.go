package trial

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"tributary/internal/test/tier"
)

// The tests must find each planted fault. Without TRIBUTARY_LONG=1, this test only checks that each can still be
// planted.
func TestPlantedFaults(t *testing.T) {
	for _, f := range []struct{ name, file, old, planted, test string }{
		{"a batch by rank", "streams.go", "\t\tranks = 1\n", "", "TestCoordinatesJoin"},
		{"an answer in the next row", "workload_trial.go", "row.Write(", "row.Number = (row.Number + 1) % c.Trials; row.Write(", "TestSearch/random"},
		{"questions from an older history", "workload_trial.go", "history := c.Table(work.Params)",
			"old := make([]float32, len(out)); for i, x := range work.Params { if i%c.Trials < first-c.Parallel { old[i] = x } }; history := c.Table(old)", "TestSearch/config"},
		{"players in turn", "gradient.go", "c.compete(params, out)",
			"lr, _ := c.task.Spec.BaseLR(); first := out[0]; c.grad([]float32{params[0] - float32(lr)*first, params[1]}, out); out[0] = first", "TestPlayersMoveAtOnce"},
		{"a trial sees what is held out", "workload_trial.go", "on := t.ForTrials()", "on := t.ForTrials(); on.Train = t.Train", "TestSearch/random"},
	} {
		t.Run(f.name, func(t *testing.T) {
			path, _ := filepath.Abs("../../../worker/" + f.file)
			source, err := os.ReadFile(path)
			if n := strings.Count(string(source), f.old); n != 1 {
				t.Fatalf("%s has %q %d times (%v)", path, f.old, n, err)
			}
			if !tier.IsLong() {
				return
			}
			changed := filepath.Join(t.TempDir(), f.file)
			overlay, err := json.Marshal(map[string]any{"Replace": map[string]string{path: changed}})
			if err := errors.Join(err, os.WriteFile(changed, []byte(strings.Replace(string(source), f.old, f.planted, 1)), 0o600), os.WriteFile(changed+".json", overlay, 0o600)); err != nil {
				t.Fatal(err)
			}
			out, _ := exec.CommandContext(t.Context(), "go", "test", "-count=1", "-vet=off", "-run", f.test, "-overlay", changed+".json", ".").CombinedOutput()
			if !strings.Contains(string(out), "--- FAIL: "+f.test) || strings.Contains(string(out), "panic:") {
				t.Errorf("not found:\n%s", out)
			}
		})
	}
}
