package web

import (
	"testing"

	"tributary/cmd/internal/local/rundir"
	"tributary/measure"
)

func TestFlowerStudy(t *testing.T) {
	dir := t.TempDir()
	for name, lr := range map[string]string{"a": "0.1", "b": "0.2"} {
		write(t, dir, name+"/flower.json", `{"name": "app", "app": "app 1.0", "nodes": 2, "strategy": "Halving", "rounds": 3, "run_config": {"lr": "`+lr+`"}}`)
		write(t, dir, name+"/lock", "")
		write(t, dir, name+"/rounds.jsonl", `{"round": 1, "clients": [{"client": 1, "outcome": "counted"}], "loss": 2, "fit_metrics": {"rate": 0.5}, `+
			`"measures": [{"name": "dice", "title": "dice", "value": 0.7}]}`+"\n")
	}
	s := &Server{Folders: []string{dir}}
	rows := s.list(t.Context())
	if len(rows) != 2 {
		t.Fatalf("got %d rows", len(rows))
	}
	if x := rows[0]; x.Rule != "Halving" || x.Model != "app 1.0" || x.Step != 1 || x.settings.fields["run_config.lr"] == rows[1].settings.fields["run_config.lr"] {
		t.Errorf("the row is %+v, with %v", x, x.settings.fields)
	}
	r := newRun(s, rows[0].folder, "")
	r.look(t.Context(), false, false)
	if rate, _ := measure.Find(r.status.Measures, "fit_rate"); r.status.Step != 1 || r.status.Steps != 3 || rate != 0.5 {
		t.Errorf("the status is %+v", r.status)
	}
	for name, want := range map[string]float64{"loss": 2, "dice": 0.7, "fit_rate": 0.5} {
		if got, _ := r.history.Last(name); got != want {
			t.Errorf("the curve %s ends with %v, want %v", name, got, want)
		}
	}
	if v := r.say(); v.Hint != rundir.ResumeFlower || v.Command != "" {
		t.Errorf("the verdict is %+v", v)
	}
}
