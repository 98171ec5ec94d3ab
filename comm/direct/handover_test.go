package direct_test

import (
	"runtime"
	"testing"
	"time"

	"tributary/comm"
	"tributary/comm/direct"
	"tributary/comm/wire"
	"tributary/internal/base/shm"
)

// On one host a tensor in shared memory is not copied, in either direction, and its
// receiver keeps the memory after its sender has closed it.
func TestStays(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("SKIPPED: there is no such memory on this system")
	}
	broker := comm.NewMemory()
	node, worker := broker.Connect("node"), near(t, endpoint(t, broker, direct.EndpointOptions{}))
	defer node.Close()
	kept := make(chan *wire.Message, 10)
	keep := func(_ string, m *wire.Message) { kept <- m }
	if _, err := node.Subscribe("in", keep); err != nil {
		t.Fatal(err)
	}
	if _, err := worker.Subscribe("out", keep); err != nil {
		t.Fatal(err)
	}
	if err := worker.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct {
		from     comm.Conn
		subject  string
		kind     wire.Kind
		encoding wire.Encoding
		same     bool
	}{
		{worker, "in", wire.Push, wire.F32, true},
		{worker, "in", wire.Push, wire.BundleMean, true},
		{worker, "in", wire.Push, wire.BundleMeanBF16, true},
		{worker, "in", wire.Push, wire.PartMean, true},
		{worker, "in", wire.Push, wire.Rows, false}, // its structure must not change
		{node, "out", wire.Params, wire.F32, true},
	} {
		f, err := shm.Make(1<<20, false)
		if err != nil {
			t.Fatal(err)
		}
		for range 3 {
			if err := comm.Share(x.from, x.subject, &wire.Header{Kind: x.kind, Job: "j", Encoding: x.encoding}, f.Bytes[4096:8*4096], 1); err != nil {
				t.Fatal(err)
			}
		}
		var last *wire.Message
		for range 3 {
			last = <-kept
			if len(last.Tail) != 7*4096 || !last.Sound() || x.kind == wire.Push && last.CRC != wire.Checksum(last.Tail) {
				t.Errorf("%s: %d bytes, checksum %x", x.subject, len(last.Tail), last.CRC)
			}
		}
		f.Bytes[4096] = 5
		if got := last.Tail[0] == 5; got != x.same {
			t.Errorf("%s, encoding %v: the same memory: %v", x.subject, x.encoding, got)
		}
		f.Close()
		if err := comm.Share(x.from, x.subject, &wire.Header{Kind: x.kind, Job: "j"}, nil, 1); err != nil { // and word of that
			t.Fatal(err)
		}
		(<-kept).Release()
		if x.same != (last.Tail[0] == 5) {
			t.Error("the memory is gone though it is still to be read")
		}
		last.Release()
	}
}

// A peer that claims nonsense about memory is gone, and takes nobody along.
func TestStaysLies(t *testing.T) {
	broker := comm.NewMemory()
	e := endpoint(t, broker, direct.EndpointOptions{})
	for _, line := range []string{"FILE 1", "FILE -1", "HPUB x 8 4096 1 0\r\n12345678", "HPUB x 8 4096 -1 -1\r\n12345678", "HPUB x 0 1 1", "DROP 7\r\nNONSENSE", "DROP x\r\nFILE 3"} {
		c := near(t, e)
		if !c.Near() {
			t.Skip("SKIPPED: there is no such memory on this system")
		}
		direct.Say(c, line)
		select {
		case <-c.Lost():
		case <-time.After(2 * time.Minute):
			t.Errorf("%q: still connected", line)
		}
	}
	if err := near(t, e).Flush(t.Context()); err != nil {
		t.Errorf("others are gone, too: %v", err)
	}
}
