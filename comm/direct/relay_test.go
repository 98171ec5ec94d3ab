package direct_test

import (
	"log/slog"
	"testing"
	"time"

	"tributary/comm"
	"tributary/comm/direct"
	"tributary/comm/wire"
)

// A message between two workers that names a relay passes that server and not the broker, until the server is gone.
func TestRelay(t *testing.T) {
	broker := comm.NewMemory()
	n := newNode(t, broker)
	stop := n.serve(t)
	arrived, overBroker := make(chan uint64, 10), make(chan uint64, 10)
	note := func(steps chan uint64) func(string, *wire.Message) {
		return func(_ string, m *wire.Message) { steps <- m.Step; m.Release() }
	}
	watcher := broker.Connect("watcher")
	defer watcher.Close()
	if _, err := watcher.Subscribe(comm.PeerSubject("j", "b", "a"), note(overBroker)); err != nil {
		t.Fatal(err)
	}
	routers := map[string]*direct.Router{}
	for _, name := range []string{"a", "b"} {
		r := direct.NewRouter(broker.Connect(name), direct.Client{Name: name}, slog.New(slog.DiscardHandler))
		defer r.Close()
		routers[name] = r
		for _, subject := range []string{comm.WorkerSubject("j", name), comm.PeerSubject("j", name, "*")} {
			if _, err := r.Subscribe(subject, note(arrived)); err != nil {
				t.Fatal(err)
			}
		}
		if err := r.Publish(comm.ShardSubject("j", 0, name), &wire.Header{Kind: wire.Push, Job: "j", Worker: name}, nil); err != nil {
			t.Fatal(err)
		}
	}
	awaitConnections := func(want bool) {
		t.Helper()
		poll := time.NewTicker(time.Millisecond)
		defer poll.Stop()
		patience := time.After(2 * time.Minute)
		for name, r := range routers {
			for connected, local := !want, !want; connected != want || local != want; connected, local = r.Reaches(comm.ShardSubject("j", 0, name)) {
				select {
				case <-poll.C:
				case <-patience:
					t.Fatalf("worker %s: connected is %v and local %v, want %v", name, connected, local, want)
				}
			}
		}
	}
	send := func(step uint64, relay wire.Relay) {
		t.Helper()
		h := wire.Header{Kind: wire.Peer, Job: "j", Worker: "a", Step: step}
		relay.Put(&h)
		if err := routers["a"].Publish(comm.PeerSubject("j", "b", "a"), &h, make([]byte, 100_000)); err != nil {
			t.Fatal(err)
		}
		if got := <-arrived; got != step {
			t.Errorf("message %d has arrived, want %d", got, step)
		}
	}
	awaitConnections(true)
	send(1, wire.RelayAt(0))
	send(2, wire.NoRelay)
	stop()
	awaitConnections(false)
	send(3, wire.RelayAt(0))
	if first, second := <-overBroker, <-overBroker; first != 2 || second != 3 {
		t.Errorf("the broker has carried the messages %d and %d, want 2 and 3", first, second)
	}
}
