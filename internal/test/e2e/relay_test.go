package e2e

import (
	"bufio"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"tributary/comm/wire"
)

// relay stands between one client and the test's broker. It counts the bytes in both directions, and lets the test
// drop what the client publishes.
type relay struct {
	url      string
	up, down atomic.Int64
	cut      atomic.Bool // While it is true, nothing passes in either direction.

	mu   sync.Mutex
	pass func(*wire.Header) bool // guarded by mu; nil passes everything
}

// newRelay listens on the loopback interface of the calling thread's network until the test ends.
func newRelay(t *testing.T, brokerURL string) *relay {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &relay{url: "nats://" + userToken(t) + "@" + l.Addr().String()}
	var all sync.WaitGroup
	var open []net.Conn
	accepted := make(chan struct{})
	go func() {
		defer close(accepted)
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", strings.TrimPrefix(brokerURL, "nats://"))
			if err != nil {
				near.Close()
				continue
			}
			open = append(open, near, far)
			all.Go(func() { r.upload(near, far); far.Close() })
			all.Go(func() { r.download(far, near); near.Close() })
		}
	}()
	t.Cleanup(func() {
		l.Close()
		<-accepted
		for _, c := range open {
			c.Close()
		}
		all.Wait()
	})
	return r
}

// filter sets the function that decides whether a message of the client reaches the broker.
func (r *relay) filter(pass func(*wire.Header) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pass = pass
}

func (r *relay) passes(payload []byte) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	m, err := wire.Decode(payload, nil)
	return err != nil || r.pass == nil || r.pass(&m.Header)
}

// upload forwards the client's operations of the NATS protocol one by one.
func (r *relay) upload(near, far net.Conn) {
	for in := bufio.NewReader(near); ; {
		op, err := in.ReadBytes('\n')
		if err != nil {
			return
		}
		line, pass := len(op), true
		if words := strings.Fields(string(op)); len(words) > 2 && (words[0] == "PUB" || words[0] == "HPUB") {
			n, _ := strconv.Atoi(words[len(words)-1]) // The client library wrote it.
			op = append(op, make([]byte, n+2)...)
			got, err := io.ReadFull(in, op[line:])
			if err != nil {
				r.up.Add(int64(got))
				return
			}
			pass = r.passes(op[line : line+n])
		}
		if r.up.Add(int64(len(op))); pass && !r.cut.Load() {
			if _, err := far.Write(op); err != nil {
				return
			}
		}
	}
}

// download forwards the broker's bytes. A connection that has lost some is closed once the relay is whole again.
func (r *relay) download(far, near net.Conn) {
	for buf, torn := make([]byte, 64<<10), false; ; {
		n, err := far.Read(buf)
		switch cut := r.cut.Load(); {
		case err != nil || torn && !cut:
			return
		case cut:
			torn = true
		default:
			r.down.Add(int64(n))
			if _, err := near.Write(buf[:n]); err != nil {
				return
			}
		}
	}
}
