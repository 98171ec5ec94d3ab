package results

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/job"
	"tributary/measure"
	"tributary/worker"
)

func TestBaseline(t *testing.T) {
	spec := job.Default()
	spec.Data = job.Data{Name: "csv", Path: filepath.Join(t.TempDir(), "rows.csv")}
	if err := os.WriteFile(spec.Data.Path, []byte("x,kind\n"+strings.Repeat("9,fraud\n0,honest\n0,honest\n0,honest\n", 50)), 0o600); err != nil {
		t.Fatal(err)
	}
	task, err := worker.NewTask(spec)
	if err != nil {
		t.Fatal(err)
	}
	// The parameters are the weights and then the biases of fraud and honest.
	models := map[string][]float32{"honest": {0, 0, 0, 1}, "fraud": {0, 0, 1, 0}, "": {2, 0, 0, 1}}
	constant, err := task.Outcome(models["honest"])
	if err != nil {
		t.Fatal(err)
	}
	for only, params := range models {
		b, err := BaselineOf(task, params, constant)
		if err != nil || b.Class != "honest" || b.Share != constant[0].Value {
			t.Fatalf("got %v and %v, want the accuracy %v of always answering honest", b, err, constant[0])
		}
		warns := slices.ContainsFunc(b.Lines(), func(line string) bool { return strings.Contains(line, `only one class, "`+only) })
		if warns != (only != "") {
			t.Errorf("a model that predicts only %q: %q", only, b.Lines())
		}
	}
	if b, err := BaselineOf(task, nil, []measure.Value{measure.TestLoss.Of(1)}); b.Lines() != nil || err != nil {
		t.Errorf("a model without an accuracy: %v, %v", b, err)
	}
}
