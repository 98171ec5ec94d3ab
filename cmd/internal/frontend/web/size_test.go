package web

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"tributary/internal/core/watch"
)

var staticImport = regexp.MustCompile(`(?m)^import .* from '\./(.*)';$`)

// What a browser loads for any one page is, compressed, no larger than a common charting library.
func TestPageSize(t *testing.T) {
	used := map[string]bool{}
	for _, page := range []string{"job.js", "runs.js", "cluster.js"} {
		loaded, sum := []string{"page.html", "page.css", "page.js", page}, 0
		for i := 0; i < len(loaded); i++ {
			a := assets()[loaded[i]]
			used[loaded[i]] = true
			sum += len(a.packed)
			for _, m := range staticImport.FindAllStringSubmatch(string(a.plain), -1) {
				if !slices.Contains(loaded, m[1]) {
					loaded = append(loaded, m[1])
				}
			}
		}
		if t.Logf("%d bytes: %s", sum, loaded); sum > 22_000 {
			t.Errorf("the page of %s has %d bytes compressed, want 22,000 at most", page, sum)
		}
	}
	if len(used) != len(assets()) {
		t.Errorf("the pages load %d of the %d files", len(used), len(assets()))
	}
}

// first returns the first message about a run with the given number of steps. The run takes a hundred steps a second,
// with an evaluation every 50 steps and a checkpoint every 100.
func first(steps uint64) message {
	r := newRun(&Server{}, nil, "digits")
	r.spec = readSpec(&folder{})
	for i := uint64(1); i <= steps; i++ {
		t := float64(i) / 100
		r.history.Add("loss", 1, i, t, 2.3/float64(i)+0.01*float64(i*7919%997)/997)
		if i%50 == 0 {
			r.history.Add("accuracy", 1, i, t, 0.9+0.1*float64(i*7919%359)/359)
		}
		if i%100 == 0 {
			r.history.Add("steps_per_second", 1, i, t, 100+float64(i*7919%997)/997)
			r.history.Note(watch.Event{Time: time.Unix(int64(t), 0), Step: i, Kind: watch.Checkpoint, Text: fmt.Sprintf("checkpoint at step %d", i)})
		}
	}
	m, _ := r.message(&seen{})
	return m
}

// A long run costs a viewer hardly more than a short one.
func TestBytes(t *testing.T) {
	size := func(steps uint64) float64 {
		b, err := json.Marshal(first(steps))
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%d steps: %d bytes", steps, len(b))
		return float64(len(b))
	}
	if ratio := size(100_000) / size(2000); ratio > 1.2 {
		t.Errorf("100,000 steps take %.2f times the bytes of 2,000, want 1.2 at most", ratio)
	}
}
