package federation

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"tributary/worker"
)

// stateCall acts as the parent in one call, and returns the state that it found. Training appends the round to the state.
func stateCall(t *testing.T, s clientStates, c worker.SiteCall, trains bool) string {
	t.Helper()
	paths, err := s.begin(c, trains)
	var state []byte
	if err == nil && paths.Read != "" {
		state, err = os.ReadFile(paths.Read)
	}
	if err == nil && trains {
		next := fmt.Appendf(nil, "%s %d", state, c.Round)
		err = errors.Join(os.MkdirAll(filepath.Dir(paths.Write), 0o700), os.WriteFile(paths.Write, next, 0o600), s.commit(c))
	}
	if err != nil {
		t.Fatal(err)
	}
	return string(state)
}

// Clients are sampled at random, come late and train twice. The run is saved between rounds and within them, and crashes.
func TestSimulatedStatesFollowTheSaves(t *testing.T) {
	random, dir := rand.New(rand.NewPCG(1, 2)), t.TempDir()
	s := newSimulatedStates(dir, func(string) {})
	var now, saved [3]string
	var done, savedAt uint64
	save := func() {
		if err := s.Save(done, func() error { saved, savedAt = now, done; return nil }); err != nil {
			t.Fatal(err)
		}
	}
	for range 120 {
		next := now
		for range 2 {
			c := worker.SiteCall{Client: random.IntN(3), Round: 1 + done - min(done, random.Uint64N(3))}
			if got := stateCall(t, s, c, true); got != now[c.Client] {
				t.Fatalf("in round %d, client %d trains from %q, want %q", done+1, c.Client, got, now[c.Client])
			}
			next[c.Client] = fmt.Sprint(now[c.Client], " ", c.Round)
		}
		for client, want := range next {
			if got := stateCall(t, s, worker.SiteCall{Client: client, Round: done + 1}, false); got != want {
				t.Fatalf("in round %d, client %d evaluates with %q, want %q", done+1, client, got, want)
			}
		}
		if random.IntN(4) == 0 {
			save()
		}
		if now, done = next, done+1; random.IntN(5) == 0 {
			s, now, done = newSimulatedStates(dir, func(string) {}), saved, savedAt
			if err := s.Rewind(done); err != nil {
				t.Fatal(err)
			}
		}
		s.endRound(done)
	}
	save()
	if files, _ := filepath.Glob(filepath.Join(dir, "clients", "*", "*")); len(files) != len(now) {
		t.Errorf("after a save the folder has %v, want one file for each client", files)
	}
}

func TestSiteStatesFollowRollbacks(t *testing.T) {
	q := &clientRequest{StateDir: t.TempDir(), Name: "job"}
	start := func(submission uint64) *siteStates {
		return newSiteStates(q, submission, "a")
	}
	first := worker.SiteHistory{Generation: 1}
	second := worker.SiteHistory{Generation: 2, Base: 2, Oldest: 2, Contributed: true}
	for i, x := range []struct {
		round   uint64
		history worker.SiteHistory
		trains  bool
		want    string
	}{
		{1, first, true, ""},
		{2, first, true, " 1"},
		{2, first, true, " 1"},
		{2, first, false, " 1 2"},
		{3, first, true, " 1 2"},
		{4, second, true, " 1 2"}, // The repeated round 3 has not invited this site.
		{5, second, true, " 1 2 4"},
	} {
		if got := stateCall(t, start(7), worker.SiteCall{Round: x.round, History: x.history}, x.trains); got != x.want {
			t.Errorf("call %d finds %q, want %q", i, got, x.want)
		}
	}
	if files, _ := start(7).folder.list(); !slices.Equal(files, []stateFile{{2, 1}, {4, 2}, {5, 2}}) {
		t.Errorf("the site keeps %v", files)
	}
	for range 2 { // A restart does not make the site forget its loss.
		if paths, err := start(8).begin(worker.SiteCall{Round: 6, History: second}, true); err != nil || !paths.Lost {
			t.Errorf("a site without its states gets %+v, %v", paths, err)
		}
	}
	q.ResetLost = true
	other := start(8)
	stateCall(t, other, worker.SiteCall{Round: 6, History: second}, true)
	if got := stateCall(t, other, worker.SiteCall{Round: 7, History: second}, true); got != " 6" {
		t.Errorf("another submission finds %q, want only its own round", got)
	}
}
