package web

import (
	"testing"

	"tributary/measure"
)

func TestFolderShowsTheMetricsOfRegisteredClients(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "job.yaml", "name: sites\ndata: {name: local}", "rounds.jsonl", `{"round":1,"judges":2,"client_loss":0.5,"client_metrics":{"auc":0.75},"fit_metrics":{"f1":0.25}}
{"round":2,"fit_metrics":{"f1":0.3}}
`)
	r := newRun(&Server{}, find([]string{dir})[0], "sites")
	r.readFolder(false)
	if got := measure.List(r.left().Measures); got != "client auc 0.7500, client loss 0.5000, training f1 0.2500" {
		t.Errorf("the page lists %q", got)
	}
	if x, _ := r.history.Last("fit_f1"); x != 0.3 {
		t.Errorf("the curve ends with %v", x)
	}
}

// A job whose rounds wait for all clients records none, and its grid follows its progress, also backwards.
func TestGridOfAJobThatCountsAllClients(t *testing.T) {
	var r rounds
	var seen uint64
	for _, step := range []uint64{3, 5, 1_000_000_000, 4} {
		r.countAll(1000, step)
		n := r.since(seen, false)
		seen = r.newest
		if last := n.Columns[len(n.Columns)-1]; last.Round != step || n.From > step || len(last.Outcomes) != 1000 || n.Most > 12 || n.Never != 0 {
			t.Errorf("at step %d: rounds from %d to %d, %d in all, and %d clients without any", step, n.From, last.Round, n.Most, n.Never)
		}
	}
}
