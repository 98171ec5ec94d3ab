package direct

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/base/lossless"
	"tributary/internal/core/coding"
)

const codedValues = 100_000

// weightsAt returns a chunk whose versions resemble each other.
func weightsAt(step uint64) []byte {
	r, x := rand.New(rand.NewPCG(1, 1)), make([]float32, codedValues)
	for i := range x {
		x[i] = float32(r.NormFloat64() + 1e-6*float64(step)*r.NormFloat64())
	}
	return wire.Bytes32(x)
}

func someCoding() Coding {
	terms := coding.Terms{Submission: 7, Versions: 1, Bytes: 8 * codedValues}
	return Coding{Server: terms, Worker: terms, Meter: new(coding.Meter)}
}

// codedRig is a server, and a worker of the job j that is connected to it over TCP.
type codedRig struct {
	*testing.T
	endpoint           *Endpoint
	server             *ServerConn
	who                Client
	worker             *Conn
	atServer, atWorker chan *wire.Message
}

func newCodedRig(t *testing.T, o EndpointOptions, c Coding) *codedRig {
	inside := comm.NewMemory()
	e, err := Listen("127.0.0.1:0", inside, o)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- e.Run(ctx) }()
	r := &codedRig{T: t, endpoint: e, server: NewServerConn(comm.NewMemory().Connect("broker"), inside),
		atServer: make(chan *wire.Message, 8), atWorker: make(chan *wire.Message, 8)}
	t.Cleanup(func() { cancel(); <-done; r.server.Close() })
	r.who = Client{Job: "j", Worker: "w", TCP: true, bases: new(coding.Bases)}
	r.grant(c)
	_, err = r.server.Subscribe(comm.ShardSubject("j", 0, "w"), func(_ string, m *wire.Message) { r.atServer <- m })
	r.must(err)
	return r
}

func (r *codedRig) must(err error) {
	if r.Helper(); err != nil {
		r.Fatal(err)
	}
}

func (r *codedRig) grant(c Coding) {
	r.who.Access = r.endpoint.Grant(AccessRequest{Job: "j", Name: "w", Coding: c})
}

func (r *codedRig) connect(addr string, sockets int, into comm.Destination) {
	c, err := dial(r.Context(), addr, r.who, 2000, sockets) // So many workers make the timeouts long.
	r.must(err)
	r.Cleanup(func() { c.Close() })
	_, err = c.SubscribeInto(comm.WorkerSubject("j", "w"), into, func(_ string, m *wire.Message) { r.atWorker <- m })
	r.must(err)
	r.must(c.Flush(r.Context()))
	r.worker = c
}

func (r *codedRig) arrives(at chan *wire.Message, want []byte) {
	r.Helper()
	select {
	case m := <-at:
		defer m.Release()
		if !m.Sound() || !bytes.Equal(m.Tail, want) {
			r.Fatalf("the %v of step %d has changed", m.Kind, m.Step)
		}
	case <-r.worker.Lost():
		r.Fatal("the connection is lost")
	}
}

func (r *codedRig) sendParams(step uint64) {
	r.must(r.server.Share(comm.WorkerSubject("j", "w"), &wire.Header{Kind: wire.Params, Job: "j", Submission: 7, Step: step}, weightsAt(step), 1))
}

// step sends parameters and a gradient, and returns the shares of their bytes that have travelled.
func (r *codedRig) step(step uint64) (down, up float64) {
	r.Helper()
	before, x := r.server.Stats(), weightsAt(step)
	r.sendParams(step)
	r.arrives(r.atWorker, x)
	r.must(r.worker.Publish(comm.ShardSubject("j", 0, "w"), &wire.Header{Kind: wire.Push, Job: "j", Submission: 7, Step: step, CRC: wire.Checksum(x)}, x))
	r.arrives(r.atServer, x)
	after := r.server.Stats()
	return float64(after.BytesOut-before.BytesOut) / float64(len(x)), float64(after.BytesIn-before.BytesIn) / float64(len(x))
}

func TestCodedConnection(t *testing.T) {
	t.Setenv(coding.Variable, "on")
	certificate, err := NewCertificate("")
	if err != nil {
		t.Fatal(err)
	}
	memory := make([]byte, 4*codedValues)
	for name, c := range map[string]struct {
		o       EndpointOptions
		sockets int
		into    comm.Destination
	}{
		"plain":                    {sockets: 1},
		"TLS on several sockets":   {o: EndpointOptions{Certificate: certificate}, sockets: 3},
		"into the worker's memory": {sockets: 1, into: func(_ *wire.Header, n int) ([]byte, func()) { return memory[:n], func() {} }},
	} {
		t.Run(name, func(t *testing.T) {
			terms := someCoding()
			r := newCodedRig(t, c.o, terms)
			r.connect(r.endpoint.Address(""), c.sockets, c.into)
			for step := range uint64(3) {
				if down, up := r.step(step); up > 0.85 || down > 0.85 || (down < 0.4) != (step > 0) {
					t.Errorf("step %d: %.2f of the parameters' bytes have travelled, and %.2f of the gradient's", step, down, up)
				}
			}
			if c.into != nil && !bytes.Equal(memory, weightsAt(2)) {
				t.Error("the parameters are not in the worker's memory")
			}
			s, w := r.server.Stats(), r.worker.Stats()
			travelled, saved := terms.Meter.Take()
			if s.BytesOut != w.BytesIn || s.SavedOut != w.SavedIn || s.BytesIn != w.BytesOut || s.SavedIn != w.SavedOut ||
				travelled != s.BytesIn+s.BytesOut || saved != s.SavedIn+s.SavedOut || (travelled+saved)/(4*codedValues) != 6 {
				t.Errorf("the server counts %+v, the worker %+v, and the job %d and %d", s, w, travelled, saved)
			}
		})
	}
}

func TestRawConnections(t *testing.T) {
	for name, c := range map[string]struct {
		mode  string
		terms Coding
	}{
		"a job without terms":          {"on", Coding{}},
		"the terms of an earlier job":  {"on", Coding{Server: coding.Terms{Submission: 6}, Worker: coding.Terms{Submission: 6}}},
		"switched off":                 {"off", someCoding()},
		"a link that is not the limit": {"auto", someCoding()},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(coding.Variable, c.mode)
			r := newCodedRig(t, EndpointOptions{}, c.terms)
			r.connect(r.endpoint.Addr(), 1, nil)
			for step := range uint64(2) {
				if down, up := r.step(step); down < 1 || up < 1 {
					t.Errorf("%.2f of the parameters' bytes have travelled, and %.2f of the gradient's", down, up)
				}
			}
		})
	}
}

func TestClientThatDoesNotDecodeGetsNoTerms(t *testing.T) {
	t.Setenv(coding.Variable, "on")
	r := newCodedRig(t, EndpointOptions{}, someCoding())
	nc, err := net.Dial("tcp", r.endpoint.Addr())
	r.must(err)
	defer nc.Close()
	fmt.Fprintf(nc, "CONNECT {\"job\":\"j\",\"worker\":\"w\",\"access\":%q}\r\nSUB %s 1\r\nPING\r\n", r.who.Access, comm.WorkerSubject("j", "w"))
	for lines := bufio.NewReader(nc); ; {
		line, err := lines.ReadString('\n')
		r.must(err)
		switch op := strings.Fields(line)[0]; op {
		case "INFO", "PING":
		case "PONG":
			r.sendParams(0)
		case "MSG":
			return
		default:
			t.Fatalf("the client gets %q", line)
		}
	}
}

func TestWithdrawnTermsFreeTheBases(t *testing.T) {
	t.Setenv(coding.Variable, "on")
	r := newCodedRig(t, EndpointOptions{}, someCoding())
	r.connect(r.endpoint.Addr(), 1, nil)
	for _, terms := range []Coding{someCoding(), {}, someCoding()} {
		r.grant(terms)
		r.worker.show(r.who) // Otherwise the endpoint tells the terms with its next ping.
		r.must(r.worker.Flush(t.Context()))
		down, _ := r.step(0)
		if server, worker, codes := r.endpoint.bases.Bytes(), r.who.bases.Bytes(), terms.Meter != nil; server > 0 != codes || worker > 0 != codes || down < 1 != codes {
			t.Errorf("under %+v the ends hold %d and %d bytes, and %.2f of the bytes travel", terms, server, worker, down)
		}
	}
	if r.worker.Close(); r.who.bases.Bytes() > 0 {
		t.Error("a closed connection holds bases")
	}
}

// damagingRelay forwards one connection to addr. Once flipIn is set, it damages that byte of what the endpoint sends.
func damagingRelay(t *testing.T, addr string, flipIn *atomic.Int64) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		near, err := l.Accept()
		if err != nil {
			return
		}
		defer near.Close()
		far, err := net.Dial("tcp", addr)
		if err != nil {
			return
		}
		go func() { io.Copy(far, near); far.Close() }()
		for b := make([]byte, 4096); ; {
			n, err := far.Read(b)
			if at := flipIn.Load(); at > 0 && flipIn.Add(-int64(n)) <= 0 {
				b[at-1] ^= 0x10
			}
			if near.Write(b[:n]); err != nil {
				return
			}
		}
	}()
	return l.Addr().String()
}

func TestDamagedCodeEndsTheConnection(t *testing.T) {
	t.Setenv(coding.Variable, "on")
	r := newCodedRig(t, EndpointOptions{}, someCoding())
	var flipIn atomic.Int64
	r.connect(damagingRelay(t, r.endpoint.Addr(), &flipIn), 1, nil)
	r.step(0)
	flipIn.Store(20_000)
	r.sendParams(1)
	select {
	case m := <-r.atWorker:
		t.Fatalf("a damaged %v is delivered", m.Kind)
	case <-r.worker.Lost():
	}
	r.connect(r.endpoint.Addr(), 1, nil)
	r.step(1)
	if down, _ := r.step(2); down > 0.4 {
		t.Errorf("on the next connection, %.2f of the parameters' bytes travel", down)
	}
}

// FuzzCodedLines gives a link's reader a stream of coded messages.
func FuzzCodedLines(f *testing.F) {
	x := weightsAt(0)[:2*coding.LeastBytes]
	head := wire.AppendHeader(nil, &wire.Header{Kind: wire.Peer, Job: "j", Submission: 7})
	alone, _ := lossless.Append(bytes.Clone(head), x, nil, lossless.Single)
	again, _ := lossless.Append(bytes.Clone(head), x, x, lossless.Single)
	f.Add(fmt.Appendf(nil, "ZPUB s %d 1 0 %d\r\n%s\r\nZPUB s %d 1 1 %d\r\n%s\r\nFREE 1\r\n", len(x), len(alone), alone, len(x), len(again), again))
	f.Add(fmt.Appendf(nil, "ZPUB s 8388608 2 0 %d\r\n%s\r\n", len(again), again))
	f.Add([]byte("KEPT 1\r\nZPUB s 99999999999 -1 2 0\r\n\r\n"))
	f.Fuzz(func(t *testing.T, stream []byte) {
		const most = 3 * coding.LeastBytes
		bases := new(coding.Bases)
		l := &link{in: bufio.NewReaderSize(bytes.NewReader(stream), maxLine), carried: new(comm.Carried), coding: &linkCoding{Channel: coding.NewChannel(bases)}}
		l.coding.Allow("j", coding.Terms{Submission: 7, Bytes: most}, nil)
		for op, args, err := l.line(); err == nil; op, args, err = l.line() {
			if fields := bytes.Fields(args); op != "ZPUB" || len(fields) != 1+codedArgs {
				err = l.slot(op, args)
			} else if frame, failed := l.message(op, "s", fields[1:], nil); failed != nil {
				err = failed
			} else {
				frame.Release()
			}
			if n := bases.Bytes(); n < 0 || n > most {
				t.Fatalf("the link holds %d bytes", n)
			}
			if err != nil {
				return
			}
		}
	})
}
