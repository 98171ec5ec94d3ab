package e2e

import (
	"strings"
	"testing"
	"time"

	"tributary/internal/core/watch"
	"tributary/internal/test/ports"
)

// nobody is an address where nothing listens. The system does not give its port to the broker of another test.
func nobody(t *testing.T) string {
	t.Helper()
	_, address := ports.Free(t, 1)
	return "nats://" + address[0]
}

// givesUp checks that a command says what it waits for before its final error, and that it does not give up early.
func givesUp(t *testing.T, p *proc, text string, after time.Duration) {
	t.Helper()
	code, took := p.exits(after + patience)
	if code != 1 {
		t.Errorf("%s: exit code %d, want 1:\n%s", p.name, code, p.output())
	}
	if _, rest, _ := strings.Cut(strings.TrimSpace(p.output()), text); !strings.Contains(rest, "\n") {
		t.Errorf("%s does not say %q before it gives up:\n%s", p.name, text, p.output())
	}
	if took < after { // Load can only make it longer.
		t.Errorf("%s gives up after %v, want %v", p.name, took, after)
	}
}

// TestNoBroker: without a broker every command says so and gives up.
func TestNoBroker(t *testing.T) {
	t.Parallel()
	url := nobody(t)
	const wait = 5 * time.Second
	for _, c := range []struct {
		name, bin string
		args      []string
	}{
		{"serve", "ps", []string{"serve", "--name", "ps-1"}},
		{"submit", "ps", []string{"submit"}},
		{"status", "ps", []string{"status", "digits"}},
		{"worker", "worker", []string{"run", "--job", "digits", "--name", "w1"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			p := start(t, c.name, c.bin, append(c.args, "--nats", url, "--wait", wait.String())...)
			givesUp(t, p, "waiting for a broker at "+url, wait)
			p.says("giving up after 5s", patience)
			p.says("no broker at "+url, patience)
		})
	}
}

// TestNoServer: a submission waits for parameter servers, a worker for its
// job's coordinator.
func TestNoServer(t *testing.T) {
	t.Parallel()
	r := &rig{t: t, dir: t.TempDir(), port: "0"}
	r.startBroker()
	const wait = 5 * time.Second
	t.Run("submit", func(t *testing.T) {
		t.Parallel()
		p := start(t, "submit", "ps", "submit", "--nats", r.url, "--for-servers", wait.String())
		givesUp(t, p, "waiting: submit \"digits\": too few parameter servers: it wants 3, 0 are alive", wait)
	})
	t.Run("worker", func(t *testing.T) {
		t.Parallel()
		p := start(t, "worker", "worker", "run", "--job", "nosuch", "--name", "w1", "--nats", r.url, "--wait", wait.String())
		givesUp(t, p, `waiting for the coordinator of job "nosuch": nobody answers; was the job submitted?`, wait)
		p.says("gave up after 5s", patience)
	})
}

// TestServersGone: a worker of a job whose servers have died.
func TestServersGone(t *testing.T) {
	t.Parallel()
	spec := smallJob(t, "name=gone", "steps=1000000", "servers=1", "workers=1")
	r := newRig(t, spec)
	w := r.worker("w1")
	r.atStep(3)
	r.procs["ps-1"].kill()
	w.says("waiting for shard ", patience)
	s := start(t, "status", "ps", "status", "gone", "--nats", r.url)
	s.succeeds()
	s.says("waiting for  ps-1", patience)
	s.says("It does not answer.", patience)
}

// A worker gives up after its patience, and names the cause.
func TestWorkerPatience(t *testing.T) {
	t.Parallel()
	r := newSteadyRig(t, smallJob(t, "name=alone", "workers=2", "steps=10", "servers=1", "timeouts.start=1h"))
	const wait = 5 * time.Second
	w := r.worker("w1", "--patience", wait.String())
	givesUp(t, w, "waiting for ", wait)
	w.says("gave up after 5s: waiting for ", patience)
}

// TestTooFewWorkers: the job, its worker and its status say who is missing.
func TestTooFewWorkers(t *testing.T) {
	t.Parallel()
	spec := smallJob(t, "name=few", "workers=2", "steps=10", "servers=1", "timeouts.start=1h")
	r := newRig(t, spec)
	const wait = 5 * time.Second
	w := r.worker("w1", "--patience", wait.String())
	givesUp(t, w, `waiting for job "few" to start: too few workers`, wait)
	r.until("the worker has left", func(s *watch.Status) bool { return s.Live() == 0 })
	s := start(t, "status", "ps", "status", "few", "--nats", r.url)
	s.succeeds()
	s.says("workers: 0 of 2 have joined", patience)
}

// TestStartWithFewerWorkers: after timeouts.start, a job starts with the workers that have joined.
func TestStartWithFewerWorkers(t *testing.T) {
	t.Parallel()
	spec := smallJob(t, "name=few", "workers=2", "steps=10", "servers=1", "timeouts.start=10s")
	r := &rig{t: t, dir: t.TempDir(), port: "0", spec: spec, procs: map[string]*proc{}}
	r.startBroker()
	r.server("ps-1")
	w := r.worker("w1", "--wait=1h")
	w.says("waiting for the coordinator", patience)
	r.submit()
	w.succeeds()
	r.until("the job finishes with one worker", func(s *watch.Status) bool { return s.State == "finished" })
}

// TestNoWorkers: a job for which no worker comes halts and says why.
func TestNoWorkers(t *testing.T) {
	t.Parallel()
	r := newRig(t, smallJob(t, "name=none", "timeouts.start=1s"))
	p := start(t, "status", "ps", "status", "none", "--nats", r.url)
	p.succeeds()
	if s := r.until("the job halts", func(s *watch.Status) bool { return s.Ended() }); s.State != "halted" || s.Reason != "no worker came within 1s" {
		t.Errorf("the job is %s: %s", s.State, s.Reason)
	}
}
