package direct

import (
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"tributary/comm"
	"tributary/internal/test/bubble"
)

// slowConn reads rate bytes per second of virtual time.
type slowConn struct {
	net.Conn
	rate int
}

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), c.rate)])
	<-time.After(time.Duration(n) * time.Second / time.Duration(c.rate))
	return n, err
}

// connectSlowly connects to a new endpoint over a link that uploads at the given rate. It discards all answers. The
// channel is closed when the endpoint has ended the connection.
func connectSlowly(t *testing.T, rate int, secure bool) (*Endpoint, net.Conn, chan struct{}) {
	e := &Endpoint{opts: EndpointOptions{Logger: slog.New(slog.DiscardHandler)}, port: comm.NewMemory().Port(),
		links: map[*link]struct{}{}}
	certificate := ""
	if secure {
		e.opts.Certificate = mustCertificate(t)
		certificate = fingerprint(e.opts.Certificate.Certificate[0])
	}
	worker, in := net.Pipe()
	out, server := net.Pipe()
	go io.Copy(in, out)
	go func() {
		io.Copy(out, slowConn{in, rate})
		in.Close()
		out.Close()
	}()
	ended := make(chan struct{})
	go func() {
		e.serve(server)
		close(ended)
	}()
	t.Cleanup(func() {
		worker.Close()
		<-time.After(time.Minute) // lets the link end
	})
	nc, _, err := meet(t.Context(), worker, "", certificate, Client{TLS: secure}, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	go io.Copy(io.Discard, nc)
	return e, nc, ended
}

func mustCertificate(t *testing.T) *tls.Certificate {
	c, err := NewCertificate("")
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestSlowUpload(t *testing.T) {
	const size = 1_000_000
	message := fmt.Sprintf("CONNECT {}\r\nPUB x %d\r\n%s\r\n", size, make([]byte, size))
	for _, c := range []struct {
		name    string
		rate    int
		sent    string
		arrives bool
		endsBy  time.Duration // in virtual time
	}{
		{"above the least rate", 10_000, message, true, 102*time.Second + silence},
		{"below the least rate", 6_000, message, false, 5 * silence},
		{"cut after ten seconds", 50_000, message[:size/2], false, 11*time.Second + silence},
		{"before admission", 2_000, fmt.Sprintf("CONNECT {%15000s", ""), false, helloTimeout + time.Second/2},
	} {
		for _, secure := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, TLS %t", c.name, secure), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					e, nc, ended := connectSlowly(t, c.rate, secure)
					arrived := make(chan bool, 1)
					defer e.port.Subscribe("x", func(string, *comm.Frame) { arrived <- true })()
					go io.WriteString(nc, c.sent)
					select {
					case <-ended:
					case <-time.After(c.endsBy):
						t.Errorf("still connected after %v", c.endsBy)
					}
					if (len(arrived) == 1) != c.arrives {
						t.Errorf("%d messages have arrived", len(arrived))
					}
				})
			})
		}
	}
}

func TestSlowReader(t *testing.T) {
	const size = 1_000_000
	for name, write := range map[string]func(net.Conn) error{
		"buffers": func(nc net.Conn) error { return writeAll(nc, net.Buffers{make([]byte, 1), make([]byte, size-1)}) },
		"records": func(nc net.Conn) error {
			_, err := newRecordConn(nc).Write(make([]byte, size))
			return err
		},
	} {
		for _, read := range []int64{size, size / 2} {
			bubble.Test(t, func(t *testing.T) {
				near, far := net.Pipe()
				nc := withProgress(near)
				renewOnProgress(nc)
				nc.SetWriteDeadline(time.Now().Add(writeTimeout))
				defer nc.Close()
				result := make(chan error, 1)
				go func() {
					result <- write(nc)
					nc.Close()
				}()
				if n, err := io.CopyN(io.Discard, slowConn{far, 10_000}, read); err != nil {
					t.Fatalf("%s: the writer gave up after %d bytes", name, n)
				}
				select {
				case err := <-result:
					if (err == nil) != (read == size) {
						t.Errorf("%s: after %d bytes were read: %v", name, read, err)
					}
				case <-time.After(writeTimeout + writeTimeout/checksPerTimeout):
					t.Errorf("%s: the writer still waits for a peer that has stopped reading", name)
				}
			})
		}
	}
}
