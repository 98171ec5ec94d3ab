package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestPageFigures measures what looking costs: `make bench-page`.
// It judges nothing, for machines are noisy.
func TestPageFigures(t *testing.T) {
	if os.Getenv("TRIBUTARY_FIGURES") != "1" {
		t.Skip("SKIPPED: figures of the live page, which `make bench-page` measures")
	}
	t.Run("first curve", firstCurve)
	t.Run("study", largeStudy)
	t.Run("viewer", viewerCost)
	t.Run("steps", stepsWatched)
}

func median(x []float64) float64 {
	slices.Sort(x)
	return (x[(len(x)-1)/2] + x[len(x)/2]) / 2
}

// stepsWatched counts the steps of a job while a browser shows its page and while that is
// hidden, in short turns, for whatever else the machine does changes by the second.
func stepsWatched(t *testing.T) {
	const turns, long = 20, 3 * time.Second
	b := newTab(t)
	dir := filepath.Join(t.TempDir(), "run")
	p := start(t, "up", "ps", "up", "--web", "--dir", dir, "--set", "steps=10000000", "--set", "optimizer.schedule.kind=constant")
	b.open(p.address())
	running(t, p, dir, 100)
	rate := func(hidden bool) float64 {
		b.hide(hidden)
		<-time.After(500 * time.Millisecond)
		before, begin := losses(dir), time.Now()
		<-time.After(long)
		return float64(losses(dir)-before) / time.Since(begin).Seconds()
	}
	var with, without, ratios []float64
	for i := range turns {
		hidden := i%2 == 0
		x, y := rate(hidden), rate(!hidden)
		if hidden {
			x, y = y, x
		}
		with, without, ratios = append(with, x), append(without, y), append(ratios, x/y)
		t.Logf("turn %d: %.1f steps/s with the page open, %.1f without: %.3f", i+1, x, y, x/y)
	}
	t.Logf("RESULT steps/s with the page open %.1f, without %.1f, median ratio %.3f", median(with), median(without), median(ratios))
}

// busy is the processor time that a process has used.
func busy(t *testing.T, pid int) time.Duration {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		t.Fatal(err)
	}
	f := strings.Fields(string(text[strings.LastIndexByte(string(text), ')')+2:]))
	user, err1 := strconv.Atoi(f[11])
	system, err2 := strconv.Atoi(f[12])
	if err1 != nil || err2 != nil {
		t.Fatalf("%s", text)
	}
	return time.Duration(user+system) * 10 * time.Millisecond
}

// viewerCost is the processor time that `ps web` takes for each viewer of a job that
// trains, from what ten of them take more than one.
func viewerCost(t *testing.T) {
	r := newRig(t, smallJob(t, "name=watched", "steps=1000000", "optimizer.schedule={kind: constant}"))
	r.workers()
	p := start(t, "web", "ps", "web", "--nats", r.url, "--http-token", "figures")
	address := p.address()
	address = address[:strings.Index(address, "?")]
	r.atStep(50)
	watch := func() {
		q, err := http.NewRequestWithContext(t.Context(), "GET", address+"stream?run=@watched", nil)
		if err != nil {
			t.Fatal(err)
		}
		q.Header.Set("Authorization", "Bearer figures")
		resp, err := http.DefaultClient.Do(q)
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatal(resp, err)
		}
		t.Cleanup(func() { resp.Body.Close() })
		go io.Copy(io.Discard, resp.Body) // until the body is closed
	}
	const long = 20 * time.Second
	share := func() float64 {
		before := busy(t, p.pid())
		<-time.After(long)
		return (busy(t, p.pid()) - before).Seconds() / long.Seconds()
	}
	nobody := share()
	watch()
	one := share()
	for range 9 {
		watch()
	}
	ten := share()
	t.Logf("RESULT share of a core: %.4f without a viewer, %.4f with one, %.4f with ten: %.4f for each more", nobody, one, ten, (ten-one)/9)
}

// firstCurve is how long a browser takes from an address to a curve, for a long run and a
// short one.
func firstCurve(t *testing.T) {
	dir := t.TempDir()
	sizes := []int{2000, 100_000}
	for _, steps := range sizes {
		var m strings.Builder
		for i := 1; i <= steps; i++ {
			fmt.Fprintf(&m, `{"loss":%v,"step":%d,"t":%.3f,"timeline":1}`+"\n", 2.3/float64(i), i, float64(i)/300)
		}
		run := filepath.Join(dir, strconv.Itoa(steps))
		if err := os.MkdirAll(run, 0o755); err != nil {
			t.Fatal(err)
		}
		for name, text := range map[string]string{"metrics.jsonl": m.String(), "job.yaml": fmt.Sprintf("name: digits\nsteps: %d", steps), "lock": ""} {
			if err := os.WriteFile(filepath.Join(run, name), []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	b := newTab(t)
	address := start(t, "web", "ps", "web", dir).address()
	times := map[int][]float64{}
	for range 10 {
		for _, steps := range sizes {
			b.open("data:text/html,")
			b.open(fmt.Sprintf("%s#/run/%d", address, steps))
			const mark = "performance.getEntriesByName('curve')[0]?.startTime"
			ms, err := strconv.ParseFloat(b.reads(mark, "^[0-9.]+$", patience), 64)
			if err != nil {
				t.Fatal(err)
			}
			times[steps] = append(times[steps], ms)
		}
	}
	short, long := median(times[sizes[0]]), median(times[sizes[1]])
	t.Logf("RESULT first curve after %.0f ms for %d steps, %.0f ms for %d: %.2f", short, sizes[0], long, sizes[1], long/short)
}
