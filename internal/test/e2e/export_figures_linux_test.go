package e2e

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"tributary/internal/core/watch"
	"tributary/internal/test/tier"
)

var peakLine = regexp.MustCompile(`VmHWM:\s*(\d+) kB`)

// drained runs a command and reads its output at the given bytes per second, or at once for 0. It returns the command's
// peak memory in kB before its last megabyte.
func (r *rig) drained(command string, rate float64) (peak int) {
	cmd := exec.CommandContext(r.t.Context(), filepath.Join(binDir, "ps"), command, r.spec.Name, "-o", "-", "--nats", r.url)
	cmd.Env = environment(r.t)
	out, err := cmd.StdoutPipe()
	closed(r.t, err)
	closed(r.t, cmd.Start())
	var began time.Time
	for megabytes := 1.0; err == nil; megabytes++ {
		if _, err = io.CopyN(io.Discard, out, 1e6); megabytes == 1 {
			began = time.Now()
		}
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid)) // The process may have ended.
		if m := peakLine.FindSubmatch(status); m != nil {
			peak, _ = strconv.Atoi(string(m[1]))
		}
		if rate > 0 {
			time.Sleep(time.Until(began.Add(time.Duration(megabytes * 1e6 / rate * float64(time.Second)))))
		}
	}
	closed(r.t, cmd.Wait())
	return peak
}

// TestExportFigures prints figures on exports, and checks those of memory.
func TestExportFigures(t *testing.T) {
	tier.Long(t)
	trained := func(t *testing.T, params int, sets ...string) *rig {
		r := newRig(t, set(t, vectorJob("big", params), append(sets, "servers=1")...))
		r.procs["w"] = r.command("worker", "bench", "--job", "big", "--name", "w", "--warmup=0")
		r.until("a checkpoint", func(s *watch.Status) bool { return s.Checkpoint > 0 })
		return r
	}
	t.Run("memory", func(t *testing.T) {
		small, large := trained(t, 10e6), trained(t, 100e6)
		for _, command := range []string{"model", "backup"} {
			a, b := small.drained(command, 0), large.drained(command, 0)
			if t.Logf("%s: peak of %d kB with 100 M parameters, and %d kB with 10 M: %.2f", command, b, a, float64(b)/float64(a)); 2*b > 3*a {
				t.Errorf("the memory of %s grows with the model", command)
			}
		}
		small.end()
		large.end()
	})
	t.Run("speed", func(t *testing.T) {
		r := trained(t, 10e6, "optimizer={rule: adamw}", "steps=1000000", "checkpoint.every=100")
		speed := func(during func()) float64 {
			step, began := r.status().Step, time.Now()
			during()
			return float64(r.status().Step-step) / time.Since(began).Seconds()
		}
		var ratios []float64
		for range tier.Pick(1, 1, 7) {
			with := speed(func() { r.drained("backup", 50e6) })
			ratios = append(ratios, with/speed(func() { time.Sleep(2500 * time.Millisecond) }))
		}
		slices.Sort(ratios)
		t.Logf("steps per second during a backup at 50 MB/s against none: median %.2f of %.2f", ratios[len(ratios)/2], ratios)
	})
}
