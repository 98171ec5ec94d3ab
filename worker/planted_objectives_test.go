package worker

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/internal/test/tier"
)

// Each of these faults fails a test, of its own package unless another stands before the name.
// Without TRIBUTARY_LONG=1 it is only checked that they can be planted.
func TestPlantedInObjectives(t *testing.T) {
	for _, f := range []struct{ name, file, right, wrong, test string }{
		{"a stopped factor that is not", "objective/active_passive.go", `Pow(b.Float("gamma")).Detach()`, `Pow(b.Float("gamma"))`, "TestGolden"},
		{"sum for mean", "objective/objective.go", "return v.Mean()", "return v.Sum()", "TestGolden"},
		{"K for K-1", "objective/acls.go", "z.Cols()-1", "z.Cols()", "TestGolden"},
		{"the batch for the group", "objective/road.go", "a.Scatter(of, 2).Gather(of).Div(n.Gather(of))", "a.Sum().Div(n.Sum())", "TestGolden"},
		{"a shadow one update late", "optim/shadow.go", "r.rate, s.Out)", "r.rate, s.W)", "TestShadow"},
		{"the part of another rank", "worker/streams.go", "= s.parts[rank][at]", "= s.parts[0][at%len(s.parts[0])]", "TestDraws"},

		// Policies. A stale "as before" is internal/sim/faults/planted/before.txt.
		{"the present model for the one that sampled", "objective/rl/distribution.go", `b.Get("old_logp").Plus(0)`, "logp(b).Detach()", "TestGolden"},
		{"truncated for terminated", "world/games.go", "oneIf(m.Terminated)", "oneIf(m.Terminated || m.Truncated)", "TestOnlyTerminationEndsTheFuture"},
		{"a target one update late", "worker/local.go", "Moves(work.Step)", "Moves(max(1, work.Step)-1)", "cmd/internal/commands/lab TestTargetIsOnTime"},
		{"the scores of an earlier reference", "worker/rollouts.go", " || !same(s.at, w)", "", "TestReferenceScoresFollow"},
		{"a rollout drawn anew after a move", "worker/gradient.go", "c.states.load(ctx, w, work, c.stateLen)", "nil", "internal/test/e2e TestPolicySameBits/ppo_with_kills"},
	} {
		t.Run(f.name, func(t *testing.T) {
			file, err := filepath.Abs(filepath.Join("..", f.file))
			source, readErr := os.ReadFile(file)
			if n := strings.Count(string(source), f.right); n != 1 {
				t.Fatalf("%s has %q %d times, want once: %v", f.file, f.right, n, errors.Join(err, readErr))
			}
			pkg, test, elsewhere := strings.Cut(f.test, " ")
			if !elsewhere {
				pkg, test = filepath.Dir(f.file), f.test
			}
			if name, _, _ := strings.Cut(test, "/"); !hasTest(t, pkg, name) {
				t.Fatalf("package %s has no %s", pkg, name)
			}
			if !tier.IsLong() {
				return
			}
			faulty, overlay := filepath.Join(t.TempDir(), "faulty.go"), filepath.Join(t.TempDir(), "overlay.json")
			if err := errors.Join(os.WriteFile(faulty, []byte(strings.Replace(string(source), f.right, f.wrong, 1)), 0o600),
				os.WriteFile(overlay, fmt.Appendf(nil, `{"Replace": {%q: %q}}`, file, faulty), 0o600)); err != nil {
				t.Fatal(err)
			}
			cmd := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-run", "^"+test+"$", "../"+pkg)
			cmd.Env = append(os.Environ(), "GOFLAGS="+os.Getenv("GOFLAGS")+" -overlay="+overlay) // also for programs that the test builds
			out, err := cmd.CombinedOutput()
			if t.Logf("%s", out); !strings.Contains(string(out), "--- FAIL: "+test) {
				t.Errorf("not found: %v", err)
			}
		})
	}
}

// hasTest reports whether the package in the folder pkg of the module declares the named test.
func hasTest(t *testing.T, pkg, name string) bool {
	files, _ := filepath.Glob(filepath.Join("..", pkg, "*_test.go")) // The pattern is valid.
	return slices.ContainsFunc(files, func(file string) bool {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return strings.Contains(string(source), "func "+name+"(")
	})
}
