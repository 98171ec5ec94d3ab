package e2e

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/comm/direct"
	"tributary/comm/wire"
	"tributary/internal/core/watch"
	"tributary/internal/test/ports"
	"tributary/internal/test/tier"
	"tributary/job"
)

// keyed is a rig whose processes have credentials files and no other flags for the cluster.
type keyed struct {
	*rig
	keys string
}

func newKeyed(t *testing.T, spec *job.Spec, addresses ...string) *keyed {
	k := &keyed{rig: &rig{t: t, dir: t.TempDir(), spec: spec, procs: map[string]*proc{}}}
	k.keys = filepath.Join(k.dir, "keys")
	k.manage("--address", strings.Join(addresses, ","))
	return k
}

func (k *keyed) manage(flags ...string) {
	k.t.Helper()
	start(k.t, "keys", "ps", append([]string{"keys", k.keys}, flags...)...).succeeds()
}

func (k *keyed) file(name string) string { return filepath.Join(k.keys, name+".creds") }

// operate runs a command with the operator's file, and returns its output.
func (k *keyed) operate(args ...string) string {
	k.t.Helper()
	return start(k.t, args[0], "ps", append(args, "--creds", k.file("operator"))...).succeeds()
}

func (k *keyed) startBroker(name string, flags ...string) {
	k.procs[name] = start(k.t, name, "ps", append([]string{"broker", "--keys", filepath.Join(k.keys, "broker"), "--dir", filepath.Join(k.dir, name)}, flags...)...)
}

func (k *keyed) server(name string, flags ...string) {
	k.procs[name] = start(k.t, name, "ps", append([]string{"serve", "--creds", k.file("server"), "--name", name, "--dir", filepath.Join(k.dir, name)}, flags...)...)
}

// site issues a file and starts a worker with it, whose direct connections use TCP.
func (k *keyed) site(name string, flags ...string) {
	k.manage(append([]string{"--add", name}, flags...)...)
	k.procs[name] = start(k.t, name, "worker", "run", "--job", k.spec.Name, "--creds", k.file(name), "--direct", "tcp")
}

func (k *keyed) dial(name string) comm.Conn {
	c, err := comm.DialNATS(k.t.Context(), comm.Options{Creds: k.file(name), Wait: patience})
	if err != nil {
		k.t.Fatal(err)
	}
	k.t.Cleanup(func() { c.Close() }) // the holder may have been revoked
	return c
}

// attach connects the test as the operator, and reads the job's record.
func (k *keyed) attach() {
	k.nats = comm.Raw(k.dial("operator"))
	auth, err := authority.OpenJetStream(k.t.Context(), k.nats, authority.JetStreamOptions{})
	if err != nil {
		k.t.Fatal(err)
	}
	defer auth.Close()
	if k.rec, err = admin.Job(k.t.Context(), auth, k.spec.Name); err != nil {
		k.t.Fatal(err)
	}
}

// overhear calls f with every message on subject that passes a broker.
func (k *keyed) overhear(subject string, f func(*wire.Message)) {
	c := k.dial("operator")
	_, err := c.Subscribe(subject, func(_ string, m *wire.Message) {
		defer m.Release()
		f(m)
	})
	closed(k.t, err)
	closed(k.t, c.Flush(k.t.Context()))
}

func digestIn(t *testing.T, output string) string {
	t.Helper()
	m := digestLine.FindStringSubmatch(output)
	if m == nil {
		t.Fatalf("no digest in:\n%s", output)
	}
	return m[1]
}

// endsLikeUp stops the job and compares its digest with that of `ps up` for as many steps.
func (k *keyed) endsLikeUp() {
	k.t.Helper()
	k.operate("stop", k.spec.Name)
	short := *k.spec
	short.Steps, short.Checkpoint.Every = k.until("the job stops", (*watch.Status).Ended).Cut.Step, 0
	got := digestIn(k.t, k.operate("model", k.spec.Name, "-o", filepath.Join(k.dir, "model.safetensors")))
	if want := digestIn(k.t, start(k.t, "up", "ps", "up", write(k.t, &short), "--plain").succeeds()); got != want {
		k.t.Errorf("digest %s after %d steps, and ps up has %s", got, short.Steps, want)
	}
}

// TestCommandsWarnAboutTheirFile: a command that logs only errors still says that its file expires and is exposed.
func TestCommandsWarnAboutTheirFile(t *testing.T) {
	t.Parallel()
	port, address := ports.Free(t, 1)
	k := newKeyed(t, nil, address...)
	k.startBroker("broker", "--port", strconv.Itoa(port[0]))
	k.procs["broker"].says("broker at ", patience)
	k.manage("--add", "operator", "--renew", "--valid", "7d")
	closed(t, os.Chmod(k.file("operator"), 0o644))
	if out := k.operate("jobs"); strings.Count(out, "--add operator --renew") != 1 || strings.Count(out, "chmod 600") != 1 {
		t.Errorf("want each warning once:\n%s", out)
	}
}

// TestSwitchToKeys: a cluster with a token and a stopped job moves to credentials files. Its servers then copy
// checkpoints directly, with access tokens.
func TestSwitchToKeys(t *testing.T) {
	tier.Long(t)
	port, address := ports.Free(t, 1)
	k := newKeyed(t, moving(t, "servers=2", "shards=2", "ranks=2", "workers=2", "model={kind: mlp, hidden: [1024, 256]}", "chunk=65536",
		"checkpoint.every=10", "timeouts.replace=0s"), address...)
	token := []string{"--token", "secret", "--nats", address[0]}
	old := filepath.Join(k.dir, "old")
	k.broker = start(t, "old", "ps", "broker", "--port", strconv.Itoa(port[0]), "--token", "secret", "--dir", old)
	for _, name := range []string{"ps-1", "ps-2"} {
		k.procs[name] = start(t, name, "ps", append([]string{"serve", "--name", name, "--dir", filepath.Join(k.dir, name)}, token...)...)
		start(t, "worker", "worker", append([]string{"run", "--job", k.spec.Name}, token...)...)
	}
	k.url = "nats://secret@" + address[0]
	k.submit()
	k.safe()
	k.ps(0, "", "stop", k.spec.Name)
	stopped := k.until("the job stops", (*watch.Status).Ended).Cut.Step
	k.end()
	k.nats.Close()

	k.startBroker("old", "--port", strconv.Itoa(port[0]))
	var addresses, pieces atomic.Int64
	k.overhear(comm.FilesSubject(k.spec.Name, "*", "*"), func(m *wire.Message) {
		if m.Kind == wire.Address {
			addresses.Add(1)
		} else if m.Kind == wire.Piece {
			pieces.Add(1)
		}
	})
	k.server("ps-1")
	k.server("ps-2")
	k.attach()
	k.operate("resume", k.spec.Name)
	k.site("a")
	k.site("b")
	k.atStep(stopped + 10)
	k.safe()
	k.endsLikeUp()
	if addresses.Load() == 0 || pieces.Load() > 0 {
		t.Errorf("the broker carried %d addresses and %d pieces of checkpoints, want only addresses", addresses.Load(), pieces.Load())
	}
}

// oneBroker starts a broker with WebSocket, a server and the sites a and b, and waits until the job trains. It
// returns the addresses of the broker, its WebSocket port and the server's direct endpoint.
func oneBroker(t *testing.T) (*keyed, []string) {
	port, address := ports.Free(t, 3)
	k := newKeyed(t, moving(t, "servers=1", "shards=1", "ranks=2", "workers=2", "timeouts.worker=2s"), address[0])
	k.startBroker("broker", "--port", strconv.Itoa(port[0]), "--websocket", strconv.Itoa(port[1]))
	k.server("ps-1", "--direct-at", address[2])
	k.operate("submit", write(t, k.spec))
	k.site("a")
	k.site("b")
	k.attach()
	k.atStep(10)
	return k, address
}

// TestRevokeWhileTraining: a site is revoked while it trains over a direct connection. Its ranks move, and a second
// process with its file, which never gives up, receives nothing more. The log has the times.
// TestUnconfirmed in comm/direct checks the limit of 20 s in virtual time.
func TestRevokeWhileTraining(t *testing.T) {
	tier.Long(t)
	k, _ := oneBroker(t)
	k.procs["b"].says("direct connection", patience)
	var viaBroker, directly atomic.Int64 // when the last message arrived
	note := func(last *atomic.Int64) func(string, *wire.Message) {
		return func(_ string, m *wire.Message) {
			last.Store(time.Now().UnixNano())
			m.Release()
		}
	}
	name, plain := k.spec.Name, k.dial("b")
	router := direct.NewRouter(k.dial("b"), direct.Client{TLS: true, TCP: true}, slog.New(slog.DiscardHandler))
	defer router.Close()
	for _, subject := range []string{comm.WorkerSubject(name, "b"), comm.ParamsSubject(name)} {
		_, err := router.Subscribe(subject, note(&directly))
		closed(t, err)
	}
	var tooLate atomic.Int64 // when a probe arrived that was sent after the revocation
	_, err := plain.Subscribe(comm.ParamsSubject("revoked"), note(&tooLate))
	closed(t, err)
	_, err = plain.Subscribe(comm.ParamsSubject("probe"), note(&viaBroker))
	closed(t, err)
	closed(t, router.Publish(comm.ShardSubject(name, 0, "b"), &wire.Header{Kind: wire.AskAddress, Job: name, Worker: "b"}, nil))
	operator := k.dial("operator")
	probe := func() {
		operator.Publish(comm.ParamsSubject("probe"), &wire.Header{Kind: wire.Params, Job: "probe"}, nil)
	} // a lost one is repeated
	// The router has only just received its access token, which is the worst time for a revocation.
	await(t, patience, say("messages arrive on both ways"), func() bool {
		probe()
		return viaBroker.Load() > 0 && directly.Load() > 0
	})

	revoke := start(t, "revoke", "ps", "keys", k.keys, "--revoke", "b")
	await(t, patience, say("the revocation ends"), func() bool { probe(); return !revoke.alive() })
	revoke.succeeds()
	took := time.Since(revoke.begun)
	closed(t, operator.Publish(comm.ParamsSubject("revoked"), &wire.Header{Kind: wire.Params, Job: "revoked"}, nil))
	await(t, patience, say("the revoked file receives nothing more"), func() bool {
		probe()
		return time.Since(time.Unix(0, directly.Load())) > 5*time.Second
	})
	s := k.until("a serves both ranks", func(s *watch.Status) bool {
		return slices.ContainsFunc(s.Workers, func(w watch.Worker) bool { return w.Name == "a" && len(w.Ranks) == 2 })
	})
	k.atStep(s.Step + 10)
	after := func(last *atomic.Int64) time.Duration { return time.Unix(0, last.Load()).Sub(revoke.begun) }
	t.Logf("from the start of ps keys --revoke, which took %v: the last message through the broker after %v, directly after %v",
		took, after(&viaBroker), after(&directly))
	if tooLate.Load() != 0 {
		t.Error("the broker has delivered a message that was sent after the revocation")
	}
	if directly.Load() < viaBroker.Load() {
		t.Error("the direct connection did not outlast the broker's, so its revocation was not tested")
	}
	k.endsLikeUp()
}

// TestSilentConnections: a thousand connections that send nothing to each port are closed, and the job continues.
func TestSilentConnections(t *testing.T) {
	tier.Long(t)
	k, addresses := oneBroker(t)
	before := k.atStep(1)
	var all sync.WaitGroup
	var open atomic.Int64
	for _, address := range addresses {
		for range 1000 {
			conn, err := net.Dial("tcp", address)
			if err != nil {
				t.Fatal(err)
			}
			closed(t, conn.SetDeadline(time.Now().Add(patience)))
			all.Go(func() {
				defer conn.Close()
				if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
					open.Add(1)
				}
			})
		}
	}
	k.atStep(k.atStep(1).Step + 10)
	all.Wait()
	if after := k.atStep(before.Step + 20); open.Load() > 0 || after.Timeline != before.Timeline {
		t.Errorf("%d connections were open after 10 s; the job is in timeline %d", open.Load(), after.Timeline)
	}
	if log := k.procs["broker"].output(); strings.Count(log, "\n") > 10 {
		t.Errorf("the broker's log is flooded:\n%s", tail(log))
	}
}
