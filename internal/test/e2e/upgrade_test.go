package e2e

import (
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"tributary/cluster/admin"
	"tributary/internal/core/watch"
	"tributary/internal/test/lastrelease"
	"tributary/internal/test/tier"
)

// buildRelease builds the program ps of the latest release, and returns its name for [start].
func buildRelease(t *testing.T) string {
	t.Helper()
	const name = "ps-" + lastrelease.Commit
	cmd := exec.Command("go", "build", "-C", lastrelease.Extract(t), "-trimpath", "-ldflags=-s -w", "-o", filepath.Join(binDir, name), "./cmd/ps")
	cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("building %s: %v\n%s", lastrelease.Commit, err, out)
	}
	return name
}

// TestRollingUpgrade replaces three servers of the latest release one at a time, as a StatefulSet does, and then the
// workers. The job continues without a command, and ends like an undisturbed one.
func TestRollingUpgrade(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	old := buildRelease(t)
	t.Run("terminated", func(t *testing.T) { roll(t, old, syscall.SIGTERM) })
	t.Run("killed", func(t *testing.T) { roll(t, old, syscall.SIGKILL) })
	t.Run("replicas", func(t *testing.T) { roll(t, old, syscall.SIGTERM, "replicas=2", "timeouts.failover=20s") })
}

// roll upgrades from the program old, whose servers it ends with a signal.
func roll(t *testing.T, old string, signal syscall.Signal, sets ...string) {
	spec := moving(t, append([]string{"workers=2", "ranks=2"}, sets...)...)
	r := &rig{t: t, dir: t.TempDir(), port: "0", spec: spec, procs: map[string]*proc{}}
	r.startBroker()
	startOld := func(name string, args ...string) *proc {
		return start(t, name, old, append(args, "--nats", r.url, "--token", userToken(t))...)
	}
	for _, name := range []string{"ps-1", "ps-2", "ps-3"} {
		r.procs[name] = startOld(name, "serve", "--name", name, "--dir", filepath.Join(r.dir, name))
	}
	startOld("submit", "submit", write(t, spec)).succeeds()
	r.open()
	var err error
	r.rec, err = admin.Job(t.Context(), r.auth, spec.Name)
	closed(t, err)
	var workers []*proc
	for _, name := range []string{"w1", "w2"} {
		workers = append(workers, startOld(name, "worker", "run", "--name", name, "--job", spec.Name))
	}
	r.safe()
	refused(t, r.worker("early"), "upgrade the servers")
	delete(r.procs, "early")

	var reached uint64
	replace := func(name string) {
		reached = max(reached, r.until("it runs", func(s *watch.Status) bool { return s.State == watch.Running }).Step)
		r.procs[name].signal(signal)
		r.procs[name].exits(patience)
		r.server(name).says("is up", patience)
	}
	replace("ps-3")
	const upgrade = "upgrade tributary on ps-1 and ps-2"
	r.refuses(upgrade, "stop", spec.Name)
	r.refuses(upgrade, "delete", spec.Name, "--force")
	r.refuses(upgrade, "submit", "--set", "name=other")
	if said := r.command("status", spec.Name).succeeds(); !strings.Contains(said, upgrade) {
		t.Errorf("the status does not name the old servers:\n%s", said)
	}
	if said := r.command("nodes").succeeds(); strings.Count(said, "(protocol ") != 2 {
		t.Errorf("the list of nodes does not mark the old servers:\n%s", said)
	}
	start(t, "health", "ps", "health", "--dir", filepath.Join(r.dir, "ps-3")).succeeds()
	replace("ps-2")
	replace("ps-1")

	for _, w := range workers {
		refused(t, w, "upgrade worker "+w.name)
	}
	r.workers()
	after := r.safe()
	if signal == syscall.SIGTERM && (after.Rollbacks > 0 || after.Step < reached) {
		t.Errorf("the job had reached step %d, and continues at %d after %d rollbacks", reached, after.Step, after.Rollbacks)
	}
	r.spec.Replicas, r.spec.Timeouts.Failover = 0, 0
	r.endsUndisturbed()
}

// refused waits until a process fails, and checks that it has said why.
func refused(t *testing.T, p *proc, why string) {
	t.Helper()
	if code, _ := p.exits(patience); code == 0 || !strings.Contains(p.output(), why) {
		t.Errorf("%s ends with %d, want a refusal with %q:\n%s", p.name, code, why, p.output())
	}
}
