package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"tributary/comm"
	"tributary/internal/client"
	"tributary/internal/core/watch"
)

// outlastWorkerTimeout waits until a worker with ranks has sent more heartbeats than fit into timeouts.worker.
func (r *rig) outlastWorkerTimeout(worker string) {
	r.t.Helper()
	beats, err := r.nats.SubscribeSync(comm.AliveSubject(r.spec.Name, worker))
	if err != nil {
		r.t.Fatal(err)
	}
	defer beats.Unsubscribe()
	interval := 3 * r.spec.Timeouts.Retry // as in client.Session.BeatEvery
	for range r.spec.Timeouts.Worker/interval + 5 {
		if _, err := beats.NextMsg(patience); err != nil {
			r.t.Fatal(err)
		}
	}
}

// TestStandStill: a coordinator that stood still takes no rank away from workers whose
// word was on its way. Then the workers are killed: the job stops all the same, at a
// checkpoint, and resumes from there with others.
func TestStandStill(t *testing.T) {
	t.Parallel()
	r := newRig(t, smallJob(t, "steps=1000000", "workers=2", "ranks=4", "servers=1", "checkpoint.every=50",
		"timeouts.worker=5s"))
	r.workers()
	before := r.atStep(20)
	r.procs[r.rec.Coordinator].signal(syscall.SIGSTOP)
	r.outlastWorkerTimeout("w1")
	r.procs[r.rec.Coordinator].signal(syscall.SIGCONT)
	after := r.atStep(before.Step + 100)
	if after.View != before.View || after.Live() != 2 {
		t.Errorf("view %d became view %d, %d workers are alive", before.View, after.View, after.Live())
	}
	r.procs["w1"].kill()
	r.procs["w2"].kill()
	out := start(t, "stop", "ps", "stop", r.spec.Name, "--nats", r.url).succeeds()
	if !strings.Contains(out, "is stopped at step") {
		t.Errorf("ps stop: %s", out)
	}
	stopped := r.status()
	if stopped.State != "stopped" || stopped.Step != stopped.Checkpoint || stopped.Step < before.Step {
		t.Errorf("%+v", stopped)
	}
	start(t, "resume", "ps", "resume", r.spec.Name, "--nats", r.url).succeeds()
	r.worker("w3")
	r.until("it goes on", func(s *watch.Status) bool { return s.Step > stopped.Step })
	r.end()
}

// A killed server's lease stands until its next process starts. A stop in that time has not lost the steps.
func TestStopBeforeAKilledServerReturns(t *testing.T) {
	t.Parallel()
	r := newSteadyRig(t, smallJob(t, "name=j", "servers=2", "shards=2", "workers=1", "steps=1000000", "checkpoint.every=10",
		"timeouts.replace=0s"))
	r.workers()
	s := r.atStep(20)
	server := s.Shards[0].Node
	if server == s.Coordinator {
		server = s.Shards[1].Node
	}
	r.procs[server].kill()
	stop := r.command("stop", "j", "--timeout", patience.String())
	r.until("the stop begins", func(s *watch.Status) bool { return s.State == watch.Stopping })
	r.server(server, "--lease-ttl", "1m")
	if out := stop.succeeds(); !strings.Contains(out, "a server had failed before this command") {
		t.Errorf("the stop does not name the loss:\n%s", out)
	}
}

// TestDrainOfHaltedJob: a halted job leaves a drained server, is exported without it, and resumes.
func TestDrainOfHaltedJob(t *testing.T) {
	t.Parallel()
	r := newRig(t, smallJob(t, "name=j", "workers=1", "steps=20", "checkpoint.every=2", "optimizer={rule: sgd, hyper: {lr: 0.1}, schedule: {kind: constant, warmup: 0}}"))
	r.workers()
	r.until("the job finishes", (*watch.Status).Ended)
	r.ps(0, "resumes", "resume", "j", "--set", "steps=40", "--set", "checkpoint.every=100", "--set", "optimizer.hyper.lr=1e38")
	r.worker("w2")
	halted := r.until("the job halts", func(s *watch.Status) bool { return s.State == watch.Halted })
	_, want := r.export()
	r.ps(0, "is drained", "drain", halted.Coordinator)
	r.destroy(halted.Coordinator)
	if _, got := r.export(); got != want {
		t.Errorf("the model is %s, and was %s before the drain", got, want)
	}
	r.ps(0, "halted, step", "status", "j")
	r.ps(0, "resumes", "resume", "j", "--set", "optimizer.hyper.lr=0.1")
	r.worker("w3").succeeds()
	r.until("the job finishes", func(s *watch.Status) bool { return s.State == watch.Finished && s.Step == 40 })
}

// TestSubmitFailsAfterAStop: submit -o saves only the model of the job's last step.
func TestSubmitFailsAfterAStop(t *testing.T) {
	t.Parallel()
	r := newRig(t, smallJob(t, "name=j", "servers=1", "workers=1", "steps=1000000"))
	file := filepath.Join(t.TempDir(), "model.safetensors")
	submit := r.command("submit", write(t, r.spec), "-o", file)
	r.workers()
	r.atStep(1)
	r.ps(0, "is stopped", "stop", "j")
	want := fmt.Sprintf(`job "j" was stopped at step %d of 1000000, before its end`, r.status().Step)
	if code, _ := submit.exits(time.Minute); code != 1 || !strings.Contains(submit.output(), want) || exists(file) {
		t.Errorf("got the status %d, want 1, %q and no model file:\n%s", code, want, submit.output())
	}
}

// TestStopSkipsNoStep: one rank of an asynchronous job makes all its steps, and the other makes none. The job keeps
// both ranks' steps through a stop and a new number of shards, and finishes when the slow rank has caught up.
func TestStopSkipsNoStep(t *testing.T) {
	t.Parallel()
	r := newRig(t, smallJob(t, "name=j", "servers=1", "shards=2", "staleness=-1", "workers=2", "ranks=2", "checkpoint.every=0", "timeouts.worker=1m"))
	fast := r.worker("fast")
	conn, err := comm.DialNATS(t.Context(), comm.Options{URL: r.url, Name: "slow", Wait: patience})
	closed(t, err)
	defer conn.Close()
	slow, err := client.Join(t.Context(), client.Options{Conn: conn, Control: conn, Job: "j", Worker: "slow"})
	closed(t, err)
	r.until("the fast rank has made its steps", func(s *watch.Status) bool { return s.Unsaved == 60 })
	r.ps(0, "is stopped at step 0", "stop", "j")
	slow.Close()
	fast.succeeds()
	r.ps(0, "at step 0, with the fastest rank at step 60", "status", "j")
	r.ps(0, "at step 0 saved", "backup", "j", "-o", filepath.Join(t.TempDir(), "j.tar"))
	r.ps(0, "3 shards", "resume", "j", "--shards", "3")
	r.workers()
	r.until("the job finishes", func(s *watch.Status) bool { return s.State == watch.Finished && s.Step == 60 })
}
