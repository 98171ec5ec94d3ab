package e2e

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/internal/client"
	"tributary/internal/test/tier"
	"tributary/job"
	"tributary/layout"
)

// slowLink is a proxy that carries so many bytes a second in either direction.
type slowLink struct {
	url  string
	to   string
	rate float64
	up   lane // to the broker
	down lane
}

// lane is one direction of a link, which all connections share.
type lane struct {
	mu   sync.Mutex
	free time.Time // when the link has carried what was given to it; guarded by mu, as all below
	n    int64
	at   int64 // after so many bytes
	do   func()
}

// carry waits until n more bytes are through.
func (l *lane) carry(n int, rate float64) {
	l.mu.Lock()
	if now := time.Now(); l.free.Before(now) {
		l.free = now
	}
	l.free = l.free.Add(time.Duration(float64(n) / rate * float64(time.Second)))
	until, do := l.free, l.do
	if l.n += int64(n); do != nil && l.n >= l.at {
		l.do = nil
	} else {
		do = nil
	}
	l.mu.Unlock()
	if do != nil {
		do()
	}
	time.Sleep(time.Until(until))
}

func (l *lane) bytes() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.n
}

func newSlowLink(t *testing.T, to string, rate float64) *slowLink {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closed(t, l.Close()) })
	s := &slowLink{url: "nats://" + userToken(t) + "@" + l.Addr().String(), to: strings.TrimPrefix(to, "nats://"), rate: rate}
	go func() { // ends with the listener
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			go s.join(near)
		}
	}()
	return s
}

// join carries a connection until either side ends it.
func (s *slowLink) join(near net.Conn) {
	defer near.Close()
	far, err := net.Dial("tcp", s.to)
	if err != nil {
		return
	}
	defer far.Close()
	var both sync.WaitGroup
	pass := func(dst, src net.Conn, l *lane) {
		defer dst.Close()
		for b := make([]byte, 16<<10); ; {
			n, err := src.Read(b)
			if err != nil {
				return
			}
			l.carry(n, s.rate)
			if _, err := dst.Write(b[:n]); err != nil {
				return
			}
		}
	}
	both.Go(func() { pass(far, near, &s.up) })
	both.Go(func() { pass(near, far, &s.down) })
	both.Wait()
}

// firstValue is what parameter i of the models below begins with.
func firstValue(i int) float32 { return float32(i%8191) - 0.5 }

// writeFirst writes a model of n such parameters, piece by piece.
func writeFirst(t *testing.T, file string, n int) {
	t.Helper()
	f, err := os.Create(file)
	if err != nil {
		t.Fatal(err)
	}
	head, err := json.Marshal(map[string]any{"w": map[string]any{"dtype": "F32", "shape": []int{n}, "data_offsets": []int{0, 4 * n}}})
	if err != nil {
		t.Fatal(err)
	}
	w := bufio.NewWriterSize(f, 1<<20)
	w.Write(binary.LittleEndian.AppendUint64(nil, uint64(len(head)))) // Flush says if it fails
	w.Write(head)
	for i := range n {
		var b [4]byte
		binary.LittleEndian.PutUint32(b[:], math.Float32bits(firstValue(i)))
		w.Write(b[:])
	}
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	closed(t, f.Close())
}

// vectorJob is a job of one worker, one step and n parameters.
func vectorJob(name string, n int) *job.Spec {
	s := job.Default()
	s.Name, s.Data.Name = name, "none"
	s.Model = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{n}}}}
	s.Servers, s.Shards, s.Workers, s.Steps, s.MemoryBudget = 2, 2, 1, 1, 8<<30
	s.Optimizer = job.Optimizer{Rule: "sgd", Hyper: map[string]any{"lr": 0.5}}
	return s
}

// newEmptyRig starts a broker and the servers that a job wants, and submits nothing. The servers take all data through
// the broker, as they do from another host.
func newEmptyRig(t *testing.T, s *job.Spec) *rig {
	t.Helper()
	r := &rig{t: t, dir: t.TempDir(), port: "0", spec: s, procs: map[string]*proc{}}
	r.startBroker()
	r.nats = connect(t, r.url)
	for i := range s.Servers {
		r.server(fmt.Sprintf("ps-%d", i+1), "--direct=off").says("is up", patience)
	}
	return r
}

// TestFirstOverSlowLink: the first parameters of a job cross a link of 100 Mbit/s, on which
// they take many times as long as any request may. The process that sends them is killed
// half-way; the next one sends the rest. In the soak tests they are a gigabyte.
func TestFirstOverSlowLink(t *testing.T) {
	t.Parallel()
	n := tier.Pick(4_000_000, 4_000_000, 250_000_000)
	file := filepath.Join(t.TempDir(), "first.safetensors")
	writeFirst(t, file, n)
	spec := vectorJob("large", n)
	r := newEmptyRig(t, spec)
	link := newSlowLink(t, r.url, 100e6/8)
	half := make(chan struct{})
	link.up.at, link.up.do = int64(2*n), func() { close(half) }
	submit := func() *proc {
		return start(t, "submit", "ps", "submit", write(t, spec), "--set", "model.init="+file, "--nats", link.url)
	}
	first := submit()
	select {
	case <-half:
	case <-time.After(10 * patience):
		t.Fatalf("half of the parameters take too long: %s", first.output())
	}
	first.kill()
	began := time.Now()
	second := submit()
	if code, _ := second.exits(10 * patience); code != 0 {
		t.Fatalf("exit code %d: %s", code, second.output())
	}
	t.Logf("the second half took %.1f s", time.Since(began).Seconds())
	// What was under way, eight pieces of half a megabyte, may come twice.
	if sent := link.up.bytes(); sent > int64(4*n)+5<<20 {
		t.Errorf("%d bytes were sent for %d", sent, 4*n)
	}

	w, work := r.joins(spec.Name)
	for i, x := range work.Params {
		if x != firstValue(i) {
			t.Fatalf("parameter %d begins at %v, not %v", i, x, firstValue(i))
		}
	}
	closed(t, w.Close())
}

// joins makes this test a worker of a job and returns its first work.
func (r *rig) joins(name string) (*client.Worker, client.Work) {
	r.t.Helper()
	c, err := comm.DialNATS(r.t.Context(), comm.Options{URL: r.url, Name: "worker", Wait: patience})
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { closed(r.t, c.Close()) })
	w, err := client.Join(r.t.Context(), client.Options{Conn: c, Control: c, Job: name, Worker: "w1"})
	if err != nil {
		r.t.Fatal(err)
	}
	work, err := w.Pull(r.t.Context())
	if err != nil {
		r.t.Fatal(err)
	}
	return w, work
}

// TestBrokerStaysSmall: the broker's store keeps nothing of the parameters that jobs begin
// with. In the soak tests it sees a hundred jobs of 100 MB.
func TestBrokerStaysSmall(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	n, jobs := 1_000_000, 4
	if tier.IsSoak() {
		n, jobs = 25_000_000, 100
	}
	r := newEmptyRig(t, vectorJob("all", n))
	auth, err := authority.OpenJetStream(t.Context(), r.nats, authority.JetStreamOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { closed(t, auth.Close()) }()
	x, grad := make([]float32, n), make([]float32, n)
	for i := range x {
		x[i] = firstValue(i)
	}
	for i := range jobs {
		name := fmt.Sprintf("job-%d", i)
		x[0] = float32(i)
		first := &admin.First{Params: admin.Values(x), Ask: admin.NATSRequester(r.nats)}
		if _, err := admin.SubmitFrom(t.Context(), auth, job.NewRecord(vectorJob(name, n), nil), first); err != nil {
			t.Fatal(err)
		}
		w, work := r.joins(name)
		if work.Params[0] != float32(i) {
			t.Fatalf("%s begins at %v", name, work.Params[0])
		}
		if err := w.Push(t.Context(), client.Contribution{Rank: work.Ranks[0], Step: work.Step, Version: work.Version, Grad: grad}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Pull(t.Context()); !errors.Is(err, client.ErrDone) {
			t.Fatalf("%s does not end: %v", name, err)
		}
		closed(t, w.Close())
		for server := range r.procs { // a hundred jobs do not fit on the disk of a small machine
			if err := os.RemoveAll(filepath.Join(r.dir, server, fmt.Sprintf("job-%d", i-2))); err != nil {
				t.Log(err) // a copy is still arriving there
			}
		}
	}
	size := int64(0)
	if err := filepath.WalkDir(filepath.Join(r.dir, "broker"), func(_ string, e fs.DirEntry, err error) error {
		if info, ierr := e.Info(); err == nil && ierr == nil && !e.IsDir() {
			size += info.Size()
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if t.Logf("the broker's store has %d bytes after %d jobs", size, jobs); size > int64(n) {
		t.Errorf("the broker's store has %d bytes; the parameters of a job take %d", size, 4*n)
	}
}
