package direct

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
)

type countedConn struct {
	net.Conn
	writes atomic.Int64
}

func (c *countedConn) Write(p []byte) (int, error) { c.writes.Add(1); return c.Conn.Write(p) }

// Payloads of all lengths around those of records and batches arrive whole and in few writes. Nothing follows a payload
// until it was read, so a reader that waited for more than was announced would hang.
func TestRecordsInBatches(t *testing.T) {
	cert, err := NewCertificate("")
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	out, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	in, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	if err := in.SetDeadline(time.Now().Add(2 * time.Minute)); err != nil {
		t.Fatal(err)
	}
	socket := &countedConn{Conn: out}
	sender := tls.Client(newRecordConn(socket), pinned(fingerprint(cert.Certificate[0])))
	receiver := announcer{tls.Server(newRecordConn(withProgress(in)), &tls.Config{Certificates: []tls.Certificate{*cert}})}
	go sender.Handshake() // the receiver reports a failure
	if err := receiver.Handshake(); err != nil {
		t.Fatal(err)
	}
	for _, n := range []int{1, 1 << 20, maxLine, maxLine + recordBytes + 1, 3 * maxLine, recordBatch - 1, recordBatch + recordBytes, 7, 4<<20 + 3} {
		sent, got, done, before := make([]byte, n), make([]byte, n), make(chan error, 1), socket.writes.Load()
		rand.Read(sent)
		go func() { done <- writeAll(sender, net.Buffers{sent[:n/3], sent[n/3 : n-1], sent[n-1:]}) }()
		if _, err := io.ReadFull(receiver, got); err != nil || <-done != nil || !bytes.Equal(got, sent) {
			t.Fatalf("%d bytes have not arrived: %v", n, err)
		}
		if writes := int(socket.writes.Load() - before); n > 1 && writes > 1+n/(recordBatch/2) {
			t.Errorf("%d bytes in %d writes", n, writes)
		}
	}
}

// A worker's tensors stay away from the broker while the server has not told its address, or has not greeted. They take
// the broker once the server is known to be unreachable.
func TestTensorsWaitForBusyServer(t *testing.T) {
	mute, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()
	r := NewRouter(comm.NewMemory().Connect("worker"), Client{Name: "w"}, slog.New(slog.DiscardHandler))
	defer r.Close()
	at, push := place{member{"j", "w"}, 0}, wire.Header{Kind: wire.Push, Job: "j", Worker: "w", Incarnation: 1}
	asked := time.Now().Add(-2 * firstWay)
	r.routes[at] = &route{since: asked, open: asked, known: make(chan struct{})}
	send := func() error { return r.Share(comm.ShardSubject("j", 0, "w"), &push, make([]byte, 100), 1) }
	if send() == nil {
		t.Error("a push went through the broker before the address was known")
	}
	r.learn(at, 0, mute.Addr().String(), "", 1)
	nc, err := mute.Accept()
	if err != nil {
		t.Fatal(err)
	}
	if send() == nil {
		t.Error("a push went through the broker before the server's greeting")
	}
	nc.Close()
	<-r.nodes[mute.Addr().String()].tried
	if err := send(); err != nil {
		t.Errorf("a push to an unreachable server: %v", err)
	}
	if r.nodes[mute.Addr().String()].failed = false; send() == nil {
		t.Error("a worker used the broker as soon as its connection was lost")
	}
}
