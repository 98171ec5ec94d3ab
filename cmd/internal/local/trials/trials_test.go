//go:build unix

package trials

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/internal/builtin/search"
	"tributary/job"
	"tributary/worker"
)

func shellTrial(t *testing.T, script string, timeout float64) (*Runner, *search.Trial) {
	r, err := New([]string{"sh", "-c", script, "sh"}, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	c := &search.Config{Minimise: "-accuracy", Timeout: timeout, Over: []search.Dimension{{Field: "tag", Values: []search.Value{"a", "$(echo b) c"}}}}
	return r, &search.Trial{Config: c, Number: 2, Settings: []float32{1}}
}

func TestFailedTrialsKeepTheirOutput(t *testing.T) {
	for script, want := range map[string]search.Fault{
		"echo accuracy=1; exit 3":               search.Broken,
		"echo accuracy=1; kill -9 $$":           search.Broken,
		"echo accuracy unknown >&2":             search.NoScore,
		"echo accuracy=nan":                     search.NotFinite,
		"echo accuracy=1; tail -f /dev/null; :": search.Hung,
	} {
		timeout := 0.0
		if want == search.Hung {
			timeout = 1
		}
		r, trial := shellTrial(t, script, timeout)
		_, err := r.Run(t.Context(), 1, trial)
		var failed *worker.TrialError
		if !errors.As(err, &failed) || failed.Fault != want {
			t.Errorf("%s: %v, want fault %d", script, err, want)
		}
		if b, _ := os.ReadFile(LogFile(r.dir, 2)); want != search.Hung && !strings.Contains(string(b), "accuracy") {
			t.Errorf("%s: the log has %q", script, b)
		}
	}
}

func TestTrialRunsOncePerSubmission(t *testing.T) {
	t.Setenv("TRIBUTARY_TOKEN", "secret")
	r, trial := shellTrial(t, `echo "$1|$TRIBUTARY_TRIAL_TAG|$TRIBUTARY_TOKEN"; echo accuracy=0.5`, 0)
	for _, submission := range []job.SubmissionID{1, 1, 2} {
		if got, err := r.Run(t.Context(), submission, trial); err != nil || !maps.Equal(got, map[string]float64{"-accuracy": -0.5}) {
			t.Fatal(got, err)
		}
	}
	b, _ := os.ReadFile(filepath.Join(r.dir, "2.log"))
	if want := strings.Repeat("--tag=$(echo b) c|$(echo b) c|\naccuracy=0.5\n", 2); string(b) != want {
		t.Errorf("the log has %q, want %q", b, want)
	}
}
