package direct

import (
	"io"
	"net"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// loopback returns both ends of a TCP connection.
func loopback(t *testing.T) (out, in net.Conn) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	if out, err = net.Dial("tcp", listener.Addr().String()); err == nil {
		in, err = listener.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { out.Close(); in.Close() })
	return out, in
}

// A reader that has waited for a long payload is woken by the first byte of the next line.
func TestPatientReader(t *testing.T) {
	out, in := loopback(t)
	c := withProgress(in).(*progressConn)
	r, deadline := c.from.(*patientReader), time.Now().Add(time.Minute)
	if err := in.SetReadDeadline(deadline); err != nil {
		t.Fatal(err)
	}
	patient := func() bool {
		mark := 0
		if err := r.raw.Control(func(socket uintptr) { mark, _ = unix.GetsockoptInt(int(socket), unix.SOL_SOCKET, unix.SO_RCVLOWAT) }); err != nil {
			t.Fatal(err)
		}
		return mark > 1
	}
	for _, n := range []int{2 * maxLine, 1} {
		read := make(chan error, 1)
		go func() { _, err := io.ReadFull(c, make([]byte, n)); read <- err }()
		for ; patient() != (n > maxLine); runtime.Gosched() {
			if time.Now().After(deadline) {
				t.Fatalf("a read of %d bytes leaves the wrong mark", n)
			}
		}
		if _, err := out.Write(make([]byte, n)); err != nil {
			t.Fatal(err)
		}
		if err := <-read; err != nil {
			t.Fatalf("a read of %d bytes: %v", n, err)
		}
	}
	out.Close()
	if _, err := c.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("after the peer has closed the connection: %v", err)
	}
}
