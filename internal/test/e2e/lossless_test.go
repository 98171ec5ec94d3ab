package e2e

import (
	"strings"
	"syscall"
	"testing"

	"tributary/internal/core/watch"
	"tributary/internal/server/cluster"
	"tributary/internal/test/tier"
)

// forceCoding makes the test's processes code all that they send over TCP, until the returned function is called.
func forceCoding(t *testing.T) (stop func()) { return setVariable(t, "TRIBUTARY_LOSSLESS=on") }

// saves waits until the job's coordinator reports that coding saves bytes.
func (r *rig) saves() watch.Status {
	r.t.Helper()
	return r.until("coding saves bytes", func(s *watch.Status) bool { return s.Saving > 0.05 && s.MBPerSec > 0 })
}

// TestCodedJob kills a worker, then a server, which gives a failover and a handover, and then all servers, which gives a
// rollback. The job has previews, and ends like an undisturbed run without coding.
func TestCodedJob(t *testing.T) {
	t.Parallel()
	stop := forceCoding(t)
	r, restart := newBackedRig(t, backedJob(t, "optimizer.clip.norm=1000", "timeouts.worker=5s"), "tcp")
	r.streamsDirectly()
	await(t, patience, say("no preview is confirmed"), func() bool {
		return r.countReplicas(func(s cluster.ShardStats) bool { return s.Confirmed > 0 }) > 0
	})
	first := r.saves()
	if out := r.command("status", r.spec.Name).succeeds(); !strings.Contains(out, "coding saves ") {
		t.Errorf("the status does not show the saving:\n%s", out)
	}
	r.procs["w1"].kill()
	r.worker("w1", "--direct", "tcp", "--replace")
	r.survives(first.Coordinator, syscall.SIGKILL, restart)
	before := r.until("a handover", func(s *watch.Status) bool { return s.Handovers > 0 })
	for _, name := range []string{"ps-1", "ps-2", "ps-3"} {
		r.procs[name].kill()
	}
	for _, name := range []string{"ps-1", "ps-2", "ps-3"} {
		restart(name)
	}
	r.resumes(before)
	r.saves()
	stop()
	r.spec.Replicas, r.spec.Timeouts.Failover = 0, 0
	r.endsUndisturbed()
}

func TestCodedRounds(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	stop := forceCoding(t)
	r, restart := newBackedRig(t, fedJob(t, append([]string{"model={kind: mlp, hidden: [400]}", "chunk=5120", "federated.rounds=1000000", "checkpoint.every=5"}, withBackups...)...), "tcp")
	r.survives(r.saves().Coordinator, syscall.SIGKILL, restart)
	r.saves()
	stop()
	r.spec.Replicas, r.spec.Timeouts.Failover = 0, 0
	r.endsLikeSimulation()
}

func TestCodedNodes(t *testing.T) {
	tier.Long(t)
	stop := forceCoding(t)
	r := newSteadyRig(t, largeNodesJob(t))
	for _, name := range []string{"w1", "w2", "w3"} {
		r.worker(name, "--direct", "tcp")
	}
	at := r.saves()
	r.procs["w1"].kill()
	r.worker("w1", "--direct", "tcp", "--replace")
	r.atStep(at.Step + 9)
	stop()
	r.stopsLikeSimulation()
}

func TestWrongModeOfCodingIsRefused(t *testing.T) {
	t.Parallel()
	setVariable(t, "TRIBUTARY_LOSSLESS=1")
	p := start(t, "version", "ps", "version")
	if code, _ := p.exits(patience); code != 2 || !strings.Contains(p.output(), "TRIBUTARY_LOSSLESS=1: want auto, on or off") {
		t.Errorf("exit code %d: %s", code, p.output())
	}
}
