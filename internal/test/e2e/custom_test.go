package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/cluster/admin"
	"tributary/internal/core/watch"
	"tributary/job"
)

// buildCustom builds examples/custom in a module of its own, as binDir/custom.
func buildCustom(t *testing.T) {
	t.Helper()
	root, err := filepath.Abs("../../..")
	closed(t, err)
	dir := t.TempDir()
	closed(t, os.CopyFS(dir, os.DirFS("../../../examples/custom")))
	// A workspace finds this module in the build cache, whereas a replace directive would compile it again.
	const script = `go mod init example.org/custom && go work init . "$0" && go build -ldflags='-s -w' -o "$1" .`
	cmd := exec.Command("sh", "-c", script, root, filepath.Join(binDir, "custom"))
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
}

// A program in another module trains its own objective and its own environment on a stock server. Killing the server
// and the worker, and stopping and resuming the job with the stock ps, does not change the model.
func TestCustomWorkloadOnStockServers(t *testing.T) {
	t.Parallel()
	buildCustom(t)
	for name, sets := range map[string][]string{
		"objective": {"objective=balance", "optimizer.hyper.lr=0.001"},
		"world":     {"world=hallway", "objective=ppo", "batch=64"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := &rig{t: t, dir: t.TempDir(), port: "0", procs: map[string]*proc{}}
			r.startBroker()
			r.server("ps-1")
			r.open()
			await(t, patience, say("no server"), func() bool {
				nodes, _ := admin.Nodes(t.Context(), r.auth)
				return len(nodes) > 0
			})
			work := func(jobName string, steps uint64) *proc {
				p := start(t, jobName, "custom", slices.Concat([]string{"-nats", r.url}, sets, []string{"name=" + jobName, fmt.Sprint("steps=", steps),
					"workers=1", "checkpoint.every=20", "optimizer.schedule={kind: constant}"})...)
				r.spec = &job.Spec{Name: jobName}
				await(t, patience, p.output, func() bool {
					r.rec, _ = admin.Job(t.Context(), r.auth, jobName)
					return r.rec != nil
				})
				return p
			}
			stop := func() watch.Status {
				r.command("stop", r.spec.Name).succeeds()
				return r.until("the job stops", func(s *watch.Status) bool { return s.State == watch.Stopped })
			}
			const endless = 1000000
			w := work("disturbed", endless)
			first := r.until("a checkpoint", func(s *watch.Status) bool { return s.Checkpoint > 0 })
			for _, p := range []*proc{r.procs["ps-1"], w} {
				p.kill()
				p.exits(patience)
			}
			r.server("ps-1")
			w = work("disturbed", endless)
			r.until("a checkpoint after the kill", func(s *watch.Status) bool { return s.Cut.Timeline > first.Timeline })
			stopped := stop()
			w.succeeds()
			r.command("resume", "disturbed").succeeds()
			w = work("disturbed", endless)
			r.atStep(stopped.Checkpoint + 1)
			end := stop()
			w.succeeds()
			got := r.result(end)

			work("undisturbed", end.Checkpoint).succeeds()
			same(t, got, r.final())
		})
	}
}

// A job whose update rule the server lacks is reported as halted, with the reason.
func TestJobThatServerCannotRun(t *testing.T) {
	t.Parallel()
	r := newRig(t, smallJob(t, "name=known", "servers=1"))
	rec, spec := *r.rec, *r.rec.Spec
	rec.Name, rec.Spec, spec.Name, spec.Optimizer.Rule = "unknown", &spec, "unknown", "my_rule"
	closed(t, admin.Restart(t.Context(), r.auth, &rec)) // writes the record unchecked, like a program that has the rule
	r.rec = &rec
	r.until("the job halts", func(s *watch.Status) bool { return s.State == watch.Halted })
	p := r.command("status", "unknown")
	p.exits(patience)
	if out := p.output(); !strings.Contains(out, "server ps-1 cannot run the job") || !strings.Contains(out, "my_rule") {
		t.Errorf("ps status does not give the reason:\n%s", out)
	}
	r.command("delete", "unknown", "--force", "--yes").succeeds()
}
