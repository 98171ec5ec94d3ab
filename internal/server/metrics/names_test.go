package metrics

import (
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
)

// A worker's metric overwrites no field of its line, and brings no control character into the file.
func TestMetricNames(t *testing.T) {
	s := job.Default()
	s.Model, s.Data = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{300}}}}, job.Data{Name: "none"}
	pipe, err := plan.Compile(job.NewRecord(s, nil))
	if err != nil {
		t.Fatal(err)
	}
	for name, stored := range map[string]string{"step": "metric_step", "t": "metric_t", "timeline": "metric_timeline", "a\x1b\u009bb": "a\ufffd\ufffdb", "größe": "größe"} {
		m := New(pipe.Plan(), t.TempDir(), slog.New(slog.DiscardHandler))
		m.Open()
		m.Begins(2)
		m.Named(7, name, -0.5)
		m.Close()
		b, err := os.ReadFile(filepath.Join(m.dir, MetricsFile))
		if err != nil {
			t.Fatal(err)
		}
		first, _, _ := strings.Cut(string(b), "\n")
		var line map[string]float64
		if err := json.Unmarshal([]byte(first), &line); err != nil || line["step"] != 7 || line["timeline"] != 2 || line["t"] < 0 || line[stored] != -0.5 {
			t.Errorf("metric %q gives %s (%v)", name, first, err)
		}
	}
}
