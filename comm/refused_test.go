package comm_test

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/comm"
)

// TestRefused: a client that the server no longer accepts tries for as long as it may, leaves no
// connection open, and says why it ends.
func TestRefused(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	drop, left := make(chan struct{}), make(chan bool, 1000)
	go func() { // ends with the listener
		for accepted := true; ; accepted = false {
			nc, err := l.Accept()
			if err != nil {
				return
			}
			in := bufio.NewScanner(nc)
			fmt.Fprint(nc, "INFO {\"max_payload\":1000}\r\n")
			for in.Scan() && in.Text() != "PING" {
			}
			if accepted {
				fmt.Fprint(nc, "PONG\r\n")
				<-drop
				nc.Close()
				continue
			}
			fmt.Fprint(nc, "-ERR 'Authorization Violation'\r\n")
			go func() { // until the client hangs up
				nc.SetReadDeadline(time.Now().Add(patience))
				for in.Scan() {
				}
				left <- in.Err() == nil
				nc.Close()
			}()
		}
	}()
	refused := make(chan error, 10)
	c := dial(t, comm.Options{URL: "nats://me:secret@" + l.Addr().String(), Wait: 500 * time.Millisecond,
		Extra: []nats.Option{nats.Timeout(patience)}, OnRefused: func(err error) { refused <- err }})
	close(drop)
	err = next(t, refused)
	if !errors.Is(err, nats.ErrAuthorization) || !strings.Contains(err.Error(), "refuses this client") || strings.ContainsAny(err.Error(), "\n") || strings.Contains(err.Error(), "secret") {
		t.Errorf("it says %q", err)
	}
	for range 2 { // attempts at least
		if !next(t, left) {
			t.Error("a refused connection stays open")
		}
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
	if len(refused) > 0 {
		t.Error("it says so twice")
	}
}
