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
