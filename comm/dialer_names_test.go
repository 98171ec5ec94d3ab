package comm

import (
	"net"
	"strings"
	"testing"
	"time"
)

// A name may stand for several brokers, so a client that leaves a silent one avoids its address, and not the name.
func TestSilentBrokerIsAvoidedByAddress(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	silent, other := l.Addr().String(), "127.0.0.2:1"
	var d redialer
	if _, err := d.Dial("tcp", strings.Replace(silent, "127.0.0.1", "localhost", 1)); err != nil {
		t.Fatal(err)
	}
	d.leave(d.current.Load())
	d.avoidUntil = d.avoidUntil.Add(time.Hour)
	if got, err := d.choose([]string{silent, other}); err != nil || len(got) != 1 || got[0] != other {
		t.Errorf("it tries %v (%v), want only %s", got, err, other)
	}
}
