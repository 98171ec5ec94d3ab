package comm_test

import (
	"bufio"
	"fmt"
	"net"
	"testing"

	"github.com/nats-io/nats.go"

	"tributary/comm"
	"tributary/comm/wire"
)

// A server announces an account's max_payload only after the login. This one does not get to it after a reconnection.
func TestAccountPayloadSurvivesAReconnection(t *testing.T) {
	const limit = 1000
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	sizes := make(chan int, 100)
	serve := func(nc net.Conn, afterLogin string) {
		defer nc.Close()
		fmt.Fprint(nc, "INFO {\"max_payload\":1000000}\r\n")
		for in := bufio.NewScanner(nc); in.Scan(); {
			var size int
			if in.Text() == "PING" {
				fmt.Fprint(nc, "PONG\r\n", afterLogin)
			} else if _, err := fmt.Sscanf(in.Text(), "PUB long %d", &size); err == nil {
				sizes <- size
			}
		}
	}
	go func() { // ends with the listener
		for afterLogin := fmt.Sprintf("INFO {\"max_payload\":%d}\r\n", limit); ; afterLogin = "" {
			nc, err := l.Accept()
			if err != nil {
				return
			}
			go serve(nc, afterLogin)
		}
	}()
	states := make(chan bool, 10)
	c := dial(t, comm.Options{URL: l.Addr().String(), Extra: []nats.Option{nats.Timeout(patience)}, OnState: func(up bool) { states <- up }})
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	h := &wire.Header{Kind: wire.Echo, Job: "j"}
	must(c.Flush(t.Context()))
	must(c.Publish("short", h, nil))
	must(comm.Raw(c).ForceReconnect())
	for !next(t, states) {
	}
	must(c.Publish("long", h, make([]byte, 2*limit)))
	if size := next(t, sizes); size > limit {
		t.Errorf("it has sent %d bytes in one message, and the account allows %d", size, limit)
	}
}
