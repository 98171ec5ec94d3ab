package e2e

import (
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"tributary/internal/core/watch"
	"tributary/internal/test/tier"
	"tributary/job"
)

// replacing is an endless job that replaces a server after some seconds of silence.
func replacing(t *testing.T, after time.Duration) *job.Spec {
	s := endless(t)
	s.Workers, s.Timeouts.Replace = 1, job.Duration(after)
	return s
}

// pause stops a process for a while, so that its connections stay open and deliver nothing.
func pause(p *proc, length time.Duration, meanwhile func()) {
	over := time.After(length) // the length of the fault; the test judges no time
	p.signal(syscall.SIGSTOP)
	meanwhile()
	<-over
	p.signal(syscall.SIGCONT)
}

// noStepRepeated waits for a new checkpoint, and checks that the job is still in the timeline of an earlier status.
func (r *rig) noStepRepeated(before watch.Status) {
	r.t.Helper()
	if s := r.checkpoints(); s.Timeline != before.Timeline || s.Rollbacks != 0 {
		r.t.Errorf("timeline %d after %d rollbacks, want timeline %d", s.Timeline, s.Rollbacks, before.Timeline)
	}
}

// While the only broker is paused for longer than timeouts.replace, no server is replaced and no rank moves.
func TestOnlyBrokerPaused(t *testing.T) {
	length, replace := 6*time.Second, 4*time.Second
	if tier.IsLong() {
		length, replace = 25*time.Second, 10*time.Second
	}
	r := newRig(t, replacing(t, replace))
	r.workers()
	before := r.checkpoints()
	pause(r.broker, length, func() {})
	r.noStepRepeated(before)
	start(t, "stop", "ps", "stop", r.spec.Name, "--nats", r.url).succeeds()
}

// While one of three brokers is paused for a minute, its server moves to another and the job records checkpoints.
func TestOneOfThreeBrokersPaused(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newTrio(t, "", false)
	r := &rig{t: t, dir: t.TempDir(), spec: replacing(t, 10*time.Second), procs: map[string]*proc{}}
	for i, url := range c.urls { // each server begins at its own broker, and learns of the others
		r.url = url
		r.server(fmt.Sprint("ps-", i))
	}
	r.submit()
	// The coordinator's broker stays, so that it hears all servers but one.
	var stays int
	if _, err := fmt.Sscanf(r.rec.Coordinator, "ps-%d", &stays); err != nil {
		t.Fatal(err)
	}
	r.url = c.urls[stays]
	r.nats = connect(t, r.url)
	r.workers()
	before, paused := r.checkpoints(), (stays+1)%3
	pause(c.procs[paused], time.Minute, func() {
		began := time.Now()
		r.procs[fmt.Sprint("ps-", paused)].says("broker is back", patience)
		t.Logf("RESULT its server has left the broker after %v", time.Since(began))
		r.noStepRepeated(before)
	})
	r.noStepRepeated(before)
	start(t, "stop", "ps", "stop", r.spec.Name, "--nats", r.url).succeeds()
}

// A server that finds one of three brokers waits for a majority as long as --wait says, here beyond the store's own limit.
func TestWaitForMajority(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newTrio(t, "", false)
	c.kill(1, 2)
	serve := func(name, wait string) *proc {
		return start(t, name, "ps", "serve", "--nats", c.urls[0], "--name", name, "--dir", filepath.Join(c.dir, name), "--wait", wait)
	}
	patient, impatient := serve("patient", "10m"), serve("impatient", "30s")
	patient.says("needs a majority of the brokers", patience)
	if code, _ := impatient.exits(patience); code == 0 {
		t.Error("a server without a store ends well")
	}
	impatient.says("the store needs a majority", patience)
	c.start(1)
	patient.says("parameter server patient is up", patience)
}
