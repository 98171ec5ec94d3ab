package e2e

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/internal/core/watch"
	"tributary/job"
)

// rig is a cluster of processes: a broker, parameter servers, a job and its
// workers.
type rig struct {
	t      *testing.T
	dir    string
	url    string
	port   string
	broker *proc
	procs  map[string]*proc // servers and workers: the newest process of a name
	nats   *nats.Conn       // this test's own connection
	auth   authority.Authority
	spec   *job.Spec
	rec    *job.Record
	spied  bool // tensors go through the broker, where a test reads along
}

// newRig starts a broker and as many servers as the job wants, and submits it.
func newRig(t *testing.T, s *job.Spec) *rig {
	t.Helper()
	return newRigAt(t, s, "")
}

// newSteadyRig is newRig for tests that lose no server. Load cannot make the servers' leases expire.
func newSteadyRig(t *testing.T, s *job.Spec) *rig {
	t.Helper()
	return newRigAt(t, s, "", "--lease-ttl", "1m")
}

// newRigAt is newRig with the brokers at url, unless that is "".
func newRigAt(t *testing.T, s *job.Spec, url string, serverFlags ...string) *rig {
	t.Helper()
	r := &rig{t: t, dir: t.TempDir(), url: url, port: "0", spec: s, procs: map[string]*proc{}}
	if url == "" {
		r.startBroker()
	}
	for i := range max(1, s.Servers) {
		r.server(fmt.Sprintf("ps-%d", i+1), serverFlags...)
	}
	r.submit()
	return r
}

// submit submits the rig's job, and connects the test to its broker.
func (r *rig) submit() {
	r.t.Helper()
	start(r.t, "submit", "ps", "submit", write(r.t, r.spec), "--nats", r.url).succeeds()
	r.open()
	var err error
	if r.rec, err = admin.Job(r.t.Context(), r.auth, r.spec.Name); err != nil {
		r.t.Fatal(err)
	}
}

// open connects the test to the rig's broker and its store.
func (r *rig) open() {
	t := r.t
	t.Helper()
	r.nats = connect(t, r.url)
	auth, err := authority.OpenJetStream(t.Context(), r.nats, authority.JetStreamOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closed(t, auth.Close()) })
	r.auth = auth
}

// connect connects this test to a broker until it ends.
func connect(t *testing.T, url string) *nats.Conn {
	t.Helper()
	c, err := comm.DialNATS(t.Context(), comm.Options{URL: url, Name: "test", Wait: patience, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closed(t, c.Close()) })
	return comm.Raw(c)
}

var brokerAt = regexp.MustCompile(`broker at (nats://127\.0\.0\.1:([0-9]+))\n`)

// startBroker starts the broker, the first time on a free port, then on the
// same one with the same store.
func (r *rig) startBroker() {
	r.t.Helper()
	r.broker = start(r.t, "broker", "ps", "broker", "--port", r.port, "--dir", filepath.Join(r.dir, "broker"))
	r.broker.says("broker at ", patience)
	await(r.t, patience, say("no address"), func() bool { return brokerAt.MatchString(r.broker.output()) })
	m := brokerAt.FindStringSubmatch(r.broker.output())
	r.url, r.port = m[1], m[2]
}

// server starts a parameter server, whose folder stays the same.
func (r *rig) server(name string, args ...string) *proc {
	r.t.Helper()
	p := start(r.t, name, "ps", append([]string{"serve", "--nats", r.url, "--name", name, "--dir", filepath.Join(r.dir, name), "--lease-ttl", "1s"}, args...)...)
	r.procs[name] = p
	return p
}

func (r *rig) worker(name string, args ...string) *proc {
	r.t.Helper()
	if r.spied {
		args = append(args, "--direct", "off")
	}
	p := start(r.t, name, "worker", append([]string{"run", "--nats", r.url, "--name", name, "--job", r.spec.Name}, args...)...)
	r.procs[name] = p
	return p
}

// workers starts as many workers as the job waits for: w1, w2, …
func (r *rig) workers() {
	for i := range r.spec.Workers {
		r.worker(fmt.Sprintf("w%d", i+1))
	}
}

// status returns the job's status as soon as its coordinator answers.
func (r *rig) status() watch.Status {
	r.t.Helper()
	return r.until("the coordinator answers", func(s *watch.Status) bool { return s.State != "" })
}

// pollStatus asks the job's coordinator once; without an answer the state is empty.
func (r *rig) pollStatus() watch.Status {
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Second)
	defer cancel()
	s, err := admin.StatusOf(ctx, r.nats, r.rec)
	if err != nil {
		return watch.Status{}
	}
	return s
}

// until waits for a status.
func (r *rig) until(what string, cond func(*watch.Status) bool) watch.Status {
	r.t.Helper()
	var s watch.Status
	await(r.t, patience, func() string { return fmt.Sprintf("%s; the job: %+v", what, s) }, func() bool {
		s = r.pollStatus()
		return cond(&s)
	})
	return s
}

func (r *rig) atStep(n uint64) watch.Status {
	r.t.Helper()
	return r.until(fmt.Sprintf("step %d", n), func(s *watch.Status) bool { return s.Step >= n })
}

// resumes waits until the job trains in a later timeline than before a server was killed. A higher step alone
// does not show this: the coordinator may learn of the server's last steps after its death.
func (r *rig) resumes(before watch.Status) watch.Status {
	r.t.Helper()
	return r.until("the job trains in a new timeline", func(s *watch.Status) bool {
		return s.State == watch.Running && s.Timeline > before.Timeline && s.Step > s.Checkpoint
	})
}

// final waits until the job has finished and reads its model with the command
// for that, and its last cut from the servers' folders.
func (r *rig) final() *final {
	r.t.Helper()
	s := r.until("the job finishes", func(s *watch.Status) bool { return s.Ended() })
	if s.State != "finished" {
		r.t.Fatalf("the job ended %s: %s", s.State, s.Reason)
	}
	return r.result(s)
}

// result reads a job that stands still.
func (r *rig) result(s watch.Status) *final {
	r.t.Helper()
	out := filepath.Join(r.t.TempDir(), "model.safetensors")
	start(r.t, "model", "ps", "model", r.spec.Name, "--no-eval", "-o", out, "--nats", r.url).succeeds()
	f := &final{}
	var err error
	if f.params, _, err = readSafetensors(out); err != nil {
		r.t.Fatal(err)
	}
	// A server that was restarted after the end takes the job to a new timeline
	// but writes no new cut.
	placed := *r.rec
	// An export does not wake an idle job, and only a running coordinator tells where the shards have moved.
	await(r.t, patience, func() string { return fmt.Sprint(err) }, func() bool {
		placed.Owners = admin.WhereIs(r.t.Context(), r.nats, r.rec).Owners
		if f.cut, err = readCut(&placed, func(owner string) string { return filepath.Join(r.dir, owner, r.spec.Name) }, s.Cut); err != nil {
			closed(r.t, r.nats.Publish(admin.WakeSubject, []byte(r.spec.Name)))
		}
		return err == nil
	})
	return f
}

// end stops servers and broker in good order; all must end well.
func (r *rig) end() {
	r.t.Helper()
	var all []*proc
	for name, p := range r.procs {
		if strings.HasPrefix(name, "ps-") {
			all = append(all, p)
		}
	}
	for _, p := range append(all, r.broker) {
		p.signal(syscall.SIGTERM)
		p.succeeds()
	}
}
