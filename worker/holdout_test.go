package worker

import (
	"bytes"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"tributary/internal/builtin/dataset"
	"tributary/job/jobfile"
)

// heldAt returns the sorted values that a site with one feature holds out, and the site's log.
func heldAt(t *testing.T, settings string, client int, rows []float32) (held []float32, log string) {
	t.Helper()
	spec, err := jobfile.Parse([]byte("data: {name: local, schema: s.json}\nfederated: {}"))
	if err == nil {
		err = jobfile.Apply(spec, "federated={"+settings+"}") // as in a stored job, which may draw by position
	}
	if err != nil {
		t.Fatal(err)
	}
	examples := &dataset.Examples{X: rows, Y: make([]int32, len(rows)), N: len(rows), Dim: 1, Classes: 2}
	task, err := TaskOn(spec, &dataset.Set{Train: examples, Test: examples})
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	site := &fileSite{task: task, log: slog.New(slog.NewTextHandler(&out, nil))}
	if err := site.become(client); err != nil {
		t.Fatal(err)
	}
	for _, example := range task.Held[client] {
		held = append(held, rows[example])
	}
	slices.Sort(held)
	return held, out.String()
}

// cycle returns n values that repeat after the given number of kinds.
func cycle(n, kinds int) (rows []float32) {
	for i := range n {
		rows = append(rows, float32(i%kinds))
	}
	return rows
}

func TestHeldOutRowsStayWhenTheFileAndTheNumberChange(t *testing.T) {
	for _, kinds := range []int{1000, 2} {
		rows := cycle(1000, kinds)
		before, log := heldAt(t, "holdout: 0.3", 0, rows)
		if len(before) < 250 || len(before) > 350 || log != "" {
			t.Errorf("%d kinds: %d of 1000 rows are held out: %s", kinds, len(before), log)
		}
		rows = append(rows, -1)
		slices.Reverse(rows)
		after, _ := heldAt(t, "holdout: 0.3", 2, rows)
		if after = slices.DeleteFunc(after, func(x float32) bool { return x < 0 }); !slices.Equal(before, after) {
			t.Errorf("%d kinds: other rows are held out", kinds)
		}
	}
}

// Stored jobs depend on both draws.
func TestHoldoutDrawsAreFrozen(t *testing.T) {
	for by, want := range map[string][]float32{"position": {5, 7, 12, 15, 16, 18}, "values": {2, 8, 12, 13, 16, 17, 18, 19}} {
		if got, _ := heldAt(t, "holdout: 0.3, holdout_by: "+by, 1, cycle(20, 20)); !slices.Equal(got, want) {
			t.Errorf("by %s: got %v, want %v", by, got, want)
		}
	}
}

func TestSiteWarnsIfItHoldsOutNoRow(t *testing.T) {
	for _, by := range []string{"position", "values"} {
		held, log := heldAt(t, "holdout: 0.999, holdout_by: "+by, 0, []float32{1})
		if len(held) > 0 || !strings.Contains(log, "holds out none") {
			t.Errorf("by %s: holds out %v, and logs %q", by, held, log)
		}
	}
}
