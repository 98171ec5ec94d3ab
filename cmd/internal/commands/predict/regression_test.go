package predict

import (
	"fmt"
	"math"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"tributary/cmd/internal/commands/up"
	"tributary/cmd/internal/local/rundir"
	"tributary/measure"
	"tributary/worker"
)

// The run's metrics are recomputed from what predict prints for the test rows.
func TestRegressionInTheLabelsUnits(t *testing.T) {
	price := func(i int) float64 { return float64(200000 + 1500*(i*7%60) + i*i%11*300) }
	dir := filepath.Join(t.TempDir(), "run")
	train := brief(dir, "steps=40")
	train.Data = writeTable(t, []string{"area", "price"}, func(i int) []string { return []string{fmt.Sprint(i * 7 % 60), fmt.Sprint("$", price(i))} })
	longer := &up.Cmd{RunFlags: up.RunFlags{Plain: true}}
	longer.Resume, longer.Set = dir, []string{"steps=60"}
	for _, c := range []*up.Cmd{train, longer} {
		if err := c.Run(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	spec, err := rundir.ReadJob(dir)
	if err != nil || spec.Measures()[0] != measure.RMSE {
		t.Fatalf("the stored job is %+v, %v", spec, err)
	}
	set, err := worker.Load(spec)
	if err != nil {
		t.Fatal(err)
	}
	out, score := printedBy(t, func() error { return (&Cmd{Model: dir, File: train.Data}).Run(t.Context()) })
	lines, n := strings.Fields(out), float64(set.Test.N)
	var mean, variance, squared float64
	for _, i := range set.Split.Test {
		mean += price(i) / n
	}
	for _, i := range set.Split.Test {
		predicted, _ := strconv.ParseFloat(lines[1+i], 64)
		squared += math.Pow(predicted-price(i), 2) / n
		variance += math.Pow(price(i)-mean, 2) / n
	}
	got := rundir.ReadSummary(dir).Measures
	if math.Abs(got[0].Value-math.Sqrt(squared)) > 0.05 || math.Abs(got[1].Value-(1-squared/variance)) > 1e-5 || !strings.Contains(score, "R² 0.9") {
		t.Errorf("the run has %s, and predict %s; want an RMSE of %v and an R² of %v", measure.List(got), score, math.Sqrt(squared), 1-squared/variance)
	}

	gaps := writeTable(t, []string{"area", "note"}, func(i int) []string { return []string{[]string{"0", ""}[i%2], "new"} })
	for json, want := range map[bool]string{false: "prediction\n%s\nNaN\n", true: "{\"row\":1,\"prediction\":%s}\n{\"row\":2,\"prediction\":null}\n"} {
		out, _ := printedBy(t, func() error { return (&Cmd{Model: dir, File: gaps, JSON: json}).Run(t.Context()) })
		if !strings.HasPrefix(out, fmt.Sprintf(want, lines[1])) {
			t.Errorf("got %.80q", out)
		}
	}
}
