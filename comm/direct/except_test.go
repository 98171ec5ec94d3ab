package direct_test

import (
	"runtime"
	"slices"
	"testing"

	"tributary/comm"
	"tributary/comm/direct"
	"tributary/comm/wire"
)

// A broadcast leaves out the connection of an excepted worker, unless another worker on it needs the message.
func TestCastExcept(t *testing.T) {
	broker, inside := comm.NewMemory().Connect("node"), comm.NewMemory()
	server, e := direct.NewServerConn(broker, inside), endpoint(t, inside, direct.EndpointOptions{})
	defer server.Close()
	inboxes := func(workers ...string) (subjects []string) {
		for _, w := range workers {
			subjects = append(subjects, comm.WorkerSubject("j", w))
		}
		return subjects
	}
	connect := func(c *direct.Conn, workers ...string) chan uint64 {
		steps := make(chan uint64, 2)
		for _, subject := range append(inboxes(workers...), comm.ParamsSubject("j")) {
			if _, err := c.Subscribe(subject, func(_ string, m *wire.Message) { steps <- m.Step; m.Release() }); err != nil {
				t.Fatal(err)
			}
		}
		if err := c.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		return steps
	}
	heard := []chan uint64{connect(near(t, e), "a"), connect(dial(t, e), "b"), connect(dial(t, e), "c", "d"), connect(dial(t, e), "idle")}
	for step, except := range [][]string{inboxes("b", "c"), nil} { // The second broadcast shows that the first one is over.
		h := wire.Header{Kind: wire.Params, Job: "j", Step: uint64(step)}
		if err := comm.CastExcept(server, comm.ParamsSubject("j"), &h, make([]byte, 8), inboxes("a", "d"), except); err != nil {
			t.Fatal(err)
		}
	}
	var first []uint64
	for _, steps := range heard {
		first = append(first, <-steps)
	}
	if want := []uint64{0, 1, 0, 0}; !slices.Equal(first, want) || broker.Stats().MsgsOut > 0 {
		t.Errorf("the connections first hear broadcasts %v, want %v; %d went to the broker", first, want, broker.Stats().MsgsOut)
	}
	for worker, want := range map[string]bool{"a": runtime.GOOS == "linux", "b": false, "absent": false} {
		if got := server.Near(comm.WorkerSubject("j", worker)); got != want {
			t.Errorf("worker %s reads the server's memory: %v, want %v", worker, got, want)
		}
	}
}
