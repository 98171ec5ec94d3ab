package broker

import (
	"bufio"
	"fmt"
	"net"
	"testing"
	"time"
)

// A write to a slow client may take long, but Close does not wait for it.
func TestCloseWithClientThatDoesNotRead(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := start(t, Options{StoreDir: dir})
	if v, err := b.srv.Varz(nil); err != nil || v.WriteDeadline < time.Hour {
		t.Fatalf("the broker would disconnect a slow client (%v)", err)
	}
	client, err := net.Dial("tcp", b.srv.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	fmt.Fprint(client, "CONNECT {}\r\nSUB x 1\r\nPING\r\n")
	for lines := bufio.NewScanner(client); lines.Scan() && lines.Text() != "PONG"; {
	}
	for range 4 {
		if err := b.own.Publish("x", make([]byte, 8<<20)); err != nil {
			t.Fatal(err)
		}
	}
	closed := make(chan error, 1)
	go func() { closed <- b.Close() }()
	select {
	case err := <-closed:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(2 * time.Minute):
		t.Fatal("Close waits for the client")
	}
	start(t, Options{StoreDir: dir})
}
