package worker

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Each of these faults fails a test of its package. Without TRIBUTARY_LONG=1 it is only
// checked that they can be planted.
func TestPlantedInObjectives(t *testing.T) {
	for _, f := range []struct{ name, file, right, wrong, test string }{
		{"a stopped factor that is not", "objective/active_passive.go", `Pow(b.Float("gamma")).Stop()`, `Pow(b.Float("gamma"))`, "TestGolden"},
		{"sum for mean", "objective/objective.go", "return v.Mean()", "return v.Sum()", "TestGolden"},
		{"K for K-1", "objective/acls.go", "z.Cols()-1", "z.Cols()", "TestGolden"},
		{"the batch for the group", "objective/road.go", "a.Scatter(of, 2).Gather(of).Div(n.Gather(of))", "a.Sum().Div(n.Sum())", "TestGolden"},
		{"a shadow one update late", "optim/shadow.go", "r.rate, s.Out)", "r.rate, s.W)", "TestShadow"},
		{"the part of another rank", "worker/streams.go", "= s.parts[rank][at]", "= s.parts[0][at%len(s.parts[0])]", "TestDraws"},
	} {
		t.Run(f.name, func(t *testing.T) {
			file, err := filepath.Abs(filepath.Join("..", f.file))
			source, readErr := os.ReadFile(file)
			if n := strings.Count(string(source), f.right); n != 1 {
				t.Fatalf("%s has %q %d times, want once: %v", f.file, f.right, n, errors.Join(err, readErr))
			}
			if os.Getenv("TRIBUTARY_LONG") != "1" {
				return
			}
			faulty, overlay := filepath.Join(t.TempDir(), "faulty.go"), filepath.Join(t.TempDir(), "overlay.json")
			if err := errors.Join(os.WriteFile(faulty, []byte(strings.Replace(string(source), f.right, f.wrong, 1)), 0o600),
				os.WriteFile(overlay, fmt.Appendf(nil, `{"Replace": {%q: %q}}`, file, faulty), 0o600)); err != nil {
				t.Fatal(err)
			}
			out, err := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-overlay", overlay, "-run", "^"+f.test+"$", filepath.Dir(file)).CombinedOutput()
			if !strings.Contains(string(out), "--- FAIL: "+f.test) {
				t.Errorf("not found: %v\n%s", err, out)
			}
		})
	}
}
