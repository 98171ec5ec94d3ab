package federated

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/fedopt"
	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/measure"
	"tributary/worker"
)

// study returns a job of addingSites with one parameter. Each letter of sites and absent names a site.
func study(t *testing.T, sites, absent, federated, more string) Custom {
	t.Helper()
	spec, err := jobfile.Parse(fmt.Appendf(nil, "{model: {kind: tensors, tensors: [{name: w, shape: [1]}]}, data: {name: local}, federated: {clients: %d, %s}, %s}", len(sites), federated, more))
	if err != nil {
		t.Fatal(err)
	}
	return Custom{Record: job.NewRecord(spec, nil), Initial: []float32{0}, Site: &addingSite{}, Sites: strings.Split(sites, ""), Absent: strings.Split(absent, "")}
}

// resumeStudy starts or resumes the run in dir without periodic saves, and returns the new rounds.
func resumeStudy(t *testing.T, dir string, c Custom) (w []float32, rounds []*watch.Round, err error) {
	o := Options{Dir: dir, Resume: true, saves: func(uint64) bool { return false }}
	_, w, err = RunCustom(t.Context(), c, o, func(r *watch.Round) error { rounds = append(rounds, r); return nil })
	return w, rounds, err
}

func TestRoundsSampleTheirOwnSites(t *testing.T) {
	dir := t.TempDir()
	for i, p := range []struct {
		sites, absent, amendment string
		sample                   int
	}{{"abc", "", "", 2}, {"abc", "ab", "site b is absent", 1}, {"abcdefgh", "ac", "site h is new", 3}, {"abcdefgh", "", "site c is back", 4}} {
		c := study(t, p.sites, p.absent, fmt.Sprintf("rounds: %d, fraction_train: 0.5, fraction_evaluate: 0.5", 5*(i+1)), "")
		_, rounds, err := resumeStudy(t, dir, c)
		if err != nil || len(rounds) != 5 || slices.Contains(rounds[0].Amendments, p.amendment) != (i > 0) || rounds[1].Amendments != nil {
			t.Fatalf("%+v: %d rounds, %v", p, len(rounds), err)
		}
		for _, r := range rounds {
			names := strings.Join(r.EvaluatedBy, "")
			for _, x := range r.Clients {
				names += x.Site
			}
			if len(names) != 2*p.sample || strings.ContainsAny(names, p.absent) {
				t.Errorf("%+v: round %d has the sites %s", p, r.Round, names)
			}
		}
	}
	file, _ := os.ReadFile(filepath.Join(dir, DecisionsFile))
	for i, line := range slices.Collect(strings.Lines(string(file))) {
		if d, err := ledger.Decode([]byte(line)); err != nil || d.N != uint64(i+1) {
			t.Fatalf("decision %d is %s: %v", i+1, line, err)
		}
	}
}

// A change applies from the round that has failed, although no periodic save has happened.
func TestFailureKeepsCompletedRounds(t *testing.T) {
	for _, onBad := range []string{"on_bad: halt", `on_bad: "null"`} {
		dir, c := t.TempDir(), study(t, "abc", "", "rounds: 4", onBad)
		c.Site = &addingSite{failIn: 3}
		if _, _, err := resumeStudy(t, dir, c); !errors.Is(err, errSite) {
			t.Fatal(err)
		}
		if _, rounds, err := resumeStudy(t, dir, study(t, "abc", "b", "rounds: 4", "")); err != nil || rounds[0].Round != 3 {
			t.Errorf("%s: it resumes with %d rounds, %v", onBad, len(rounds), err)
		}
	}
}

func TestStoppedRunContinuesOnlyWithMoreRounds(t *testing.T) {
	dir := t.TempDir()
	for _, x := range [][2]int{{5, 2}, {5, 0}, {6, 4}} {
		c := study(t, "ab", "", fmt.Sprint("rounds: ", x[0]), "")
		c.Hooks.AfterRound = func(_ context.Context, q *round.Question, _ []float32) (bool, error) { return q.Round == 2, nil }
		if _, rounds, err := resumeStudy(t, dir, c); err != nil || len(rounds) != x[1] {
			t.Errorf("rounds: %d gives %d new rounds and %v, want %d", x[0], len(rounds), err, x[1])
		}
	}
}

// quadraticLane takes corrected steps on the loss (w − 3·client)² / 2.
type quadraticLane struct {
	addingSite
	work fedopt.LocalWork
}

func (l *quadraticLane) Train(_ context.Context, c worker.SiteCall, r *fedopt.Round[float32]) ([]float32, measure.Answer, error) {
	shift, w, mean := []float32{0}, r.X[0], float32(0)
	pull := float32(l.work.Shift(shift, r))
	r.Steps = 4
	for range r.Steps {
		g := w - 3*float32(c.Client)
		mean += g / 4
		w -= 0.2 * (g + shift[0] + pull*(w-r.X[0]))
	}
	l.work.Finish(r, []float32{w}, []float32{mean})
	return []float32{w}, measure.Answer{Examples: 1}, nil
}

// Both methods reach the optimum of all sites only if the server has the mean of all sites' states.
func TestAppendedSiteLeavesNoBias(t *testing.T) {
	for _, strategy := range []string{"strategy: SCAFFOLD", "strategy: FedDyn"} {
		dir := t.TempDir()
		var w []float32
		for _, c := range []Custom{study(t, "ab", "", "rounds: 1", strategy), study(t, "abc", "", "rounds: 2", strategy), study(t, "abc", "", "rounds: 100", strategy)} {
			work, err := c.Record.Spec.LocalWork()
			if c.Lanes = []Lane{&quadraticLane{work: work}}; err == nil {
				w, _, err = resumeStudy(t, dir, c)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if math.Abs(float64(w[0])-3) > 1e-4 {
			t.Errorf("%s ends at %v, want 3", strategy, w)
		}
	}
}

func TestRefusedChanges(t *testing.T) {
	const agnostic = "aggregate: {rule: agnostic}"
	dir := t.TempDir()
	if _, _, err := resumeStudy(t, dir, study(t, "ab", "", "rounds: 2", agnostic)); err != nil {
		t.Fatal(err)
	}
	for want, c := range map[string]Custom{
		"fixed number of sites": study(t, "abc", "", "rounds: 3", agnostic),
		"another job":           study(t, "ab", "", "rounds: 1", agnostic),
		"not among the sites":   study(t, "ab", "c", "rounds: 3", agnostic),
		"absent has all sites":  study(t, "ab", "ab", "rounds: 3", agnostic),
	} {
		if _, _, err := resumeStudy(t, dir, c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
