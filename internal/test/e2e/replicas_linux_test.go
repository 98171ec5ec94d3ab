package e2e

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"tributary/internal/test/tier"
)

// footprint returns the resident megabytes of a process and the number of its open files.
func footprint(t *testing.T, pid int) (megabytes, files float64) {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	closed(t, err)
	_, rest, _ := strings.Cut(string(status), "VmRSS:")
	_, err = fmt.Sscan(rest, &megabytes)
	closed(t, err)
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	closed(t, err)
	return megabytes / 1024, float64(len(open))
}

// TestFailoversForTenMinutes kills and restarts a server every 20 seconds. The job is never rolled back, and the
// processes that live through all of it do not grow. TRIBUTARY_LONG_RUN=3m shortens the run and keeps its 30 kills, as
// far as they fit.
func TestFailoversForTenMinutes(t *testing.T) {
	tier.Soak(t)
	length, err := time.ParseDuration(cmp.Or(os.Getenv("TRIBUTARY_LONG_RUN"), "10m"))
	closed(t, err)
	t.Setenv("GOGC", "10") // Otherwise 64 MB of garbage accumulate over minutes, which looks like growth.
	// One version of a shard takes 2 MB, so a replica or a buffer that is never freed shows.
	r, restart := newBackedRig(t, backedJob(t, "model={kind: mlp, hidden: [1200, 1200]}", "chunk=65536", "batch=1", "checkpoint.every=200"), "shared")
	r.procs["broker"] = r.broker
	first := r.protected()
	witnesses := []string{"ps-3", "w1", "w2", "broker"}
	memory, files := map[string][]float64{}, map[string][]float64{}
	every := time.NewTicker(length / 30)
	defer every.Stop()
	kills := 0
	for end := time.Now().Add(length); time.Now().Before(end) || kills < 8; kills++ {
		r.survives(fmt.Sprint("ps-", 1+kills%2), syscall.SIGKILL, restart)
		<-every.C
		for _, name := range witnesses {
			m, f := footprint(t, r.procs[name].pid())
			memory[name], files[name] = append(memory[name], m), append(files[name], f)
		}
	}
	last := r.protected()
	sameWorkers(t, first, last)
	t.Logf("%d kills, %d failovers, %d steps", kills, last.Failovers, last.Step)
	for _, name := range witnesses {
		t.Logf("%s: MB %.0f, open files %.0f", name, memory[name], files[name])
		for what, x := range map[string][]float64{"MB": memory[name], "open files": files[name]} {
			// The garbage collector makes memory swing, so the end's lowest value is compared with the start's highest.
			if early, late := slices.Max(x[:kills/3]), slices.Min(x[kills-kills/3:]); late > 1.1*early+4 {
				t.Errorf("%s has grown from at most %.0f %s in the first third to at least %.0f in the last", name, early, what, late)
			}
		}
	}
}
