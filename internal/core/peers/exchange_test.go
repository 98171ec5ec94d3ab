package peers

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/fedopt"
	"tributary/internal/core/ledger"
)

func member(node int) ledger.Member {
	return ledger.Member{Worker: fmt.Sprintf("w%d", node), Incarnation: 1}
}

// ring returns the exchange of node 0 in a ring of five nodes, each on its own worker. The model has two parameters,
// and step 1 is open, which covers the rounds 4 to 6.
func ring(t testing.TB) (*Exchange, *ledger.State) {
	topology, _ := fedopt.NewTopology("ring", 5, 0, 0)
	mixer, err := fedopt.NewMixer[float32](fedopt.NetworkRule{Name: "dpsgd", LR: 0.1}, topology, 1)
	if err != nil {
		t.Fatal(err)
	}
	led := &ledger.State{N: 3, Timeline: 2, View: 1, Next: 1, Since: make([]uint64, 5),
		Ranks: []ledger.Member{member(0), member(1), member(2), member(3), member(4)}}
	e := NewExchange(NewNetwork(mixer, 2, 3), led, time.Second)
	e.Update(member(0))
	return e, led
}

// from returns the message of a node in a round, as its worker sends it.
func from(node int, round uint64) *wire.Message {
	tail := wire.Bytes32([]float32{float32(node), float32(round)})
	return wire.NewMessage(wire.Header{Kind: wire.Peer, Job: "job", Worker: member(node).Worker, Incarnation: 1, Timeline: 2, Known: 3,
		Rank: uint32(node), Step: round, CRC: wire.Checksum(tail)}, tail, nil)
}

func describe(outs []Out) (all []string) {
	for _, o := range outs {
		all = append(all, fmt.Sprintf("%s %d/%d probe %d to %s", wire.Uses[o.H.Kind].Name, o.H.Rank, o.H.Step, o.H.Probe, o.To))
	}
	return all
}

func wantOuts(t *testing.T, outs []Out, want ...string) {
	t.Helper()
	if got := describe(outs); !slices.Equal(got, want) {
		t.Errorf("sent %q, want %q", got, want)
	}
}

func TestUnexpectedMessagesAreDroppedAndCounted(t *testing.T) {
	for name, change := range map[string]func(m *wire.Message){
		"a node that is no neighbour":       func(m *wire.Message) { *m = *from(2, 4) },
		"a node that does not exist":        func(m *wire.Message) { m.Rank = 5 },
		"a worker that does not serve it":   func(m *wire.Message) { m.Worker = "w2" },
		"an earlier process of its worker":  func(m *wire.Message) { m.Incarnation = 0 },
		"the previous step":                 func(m *wire.Message) { m.Step = 3 },
		"the step after the next":           func(m *wire.Message) { m.Step = 10 },
		"round 0":                           func(m *wire.Message) { m.Step = 0 },
		"the time before a rollback":        func(m *wire.Message) { m.Timeline = 1 },
		"another model":                     func(m *wire.Message) { m.Tail, m.CRC = m.Tail[:4], wire.Checksum(m.Tail[:4]) },
		"a damaged payload":                 func(m *wire.Message) { m.CRC++ },
		"a request that no neighbour makes": func(m *wire.Message) { m.Kind, m.Rank, m.Worker, m.Tail = wire.AskPeer, 0, "w2", nil },
	} {
		e, _ := ring(t)
		e.Send([]int{0}, 4, [][]float32{{0, 4}})
		m := from(1, 4)
		change(m)
		if outs := e.Handle(m); len(outs) > 0 || e.Dropped() != 1 || len(e.held) != 1 {
			t.Errorf("%s: %d replies, %d dropped, %d messages held; want 0, 1 and only its own", name, len(outs), e.Dropped(), len(e.held))
		}
	}
}

func TestMessagesAreKeptUntilTheStepCommits(t *testing.T) {
	e, led := ring(t)
	wantOuts(t, e.Send([]int{0}, 4, [][]float32{{0, 4}}), "Peer 0/4 probe 0 to w1", "Peer 0/4 probe 0 to w4")
	wantOuts(t, e.Send([]int{0}, 4, [][]float32{{0, 4}}))
	for _, m := range []*wire.Message{from(1, 4), from(1, 4), from(4, 4), from(1, 7)} {
		e.Handle(m)
	}
	if got, ok := e.Receive([]int{0}, 4, 0); !ok || fmt.Sprint(got) != "map[1:[1 4] 4:[4 4]]" {
		t.Errorf("received %v", got)
	}
	led.Apply(&ledger.Decision{N: 4, Kind: ledger.View, View: 2, Ranks: []ledger.Member{member(0), member(2), member(2), member(3), member(4)}})
	wantOuts(t, e.Update(member(0)), "Peer 0/4 probe 0 to w2")
	led.Apply(&ledger.Decision{N: 5, Kind: ledger.Close, Step: 1})
	if e.Update(member(0)); len(e.held) != 1 || e.lookup(1, 7) == nil || e.Dropped() != 0 {
		t.Errorf("after the commit %d messages are held and %d dropped, want only the one of the next step", len(e.held), e.Dropped())
	}
}

func TestOnlyLostMessagesAreSentAgain(t *testing.T) {
	e, _ := ring(t)
	signal := func(kind wire.Kind, node uint32, probe uint8) *wire.Message {
		m := from(1, 4)
		m.Kind, m.Rank, m.Probe, m.Tail = kind, node, probe, nil
		return m
	}
	wantOuts(t, e.Handle(signal(wire.AskPeer, 0, 1))) // The message does not exist yet.
	e.Send([]int{0}, 4, [][]float32{{0, 4}})
	wantOuts(t, e.Handle(signal(wire.AskPeer, 0, 1)), "SentPeer 0/4 probe 0 to w1")
	wantOuts(t, e.Handle(signal(wire.AskPeer, 0, 0)), "Peer 0/4 probe 0 to w1")

	e.Handle(from(4, 4))
	e.Receive([]int{0}, 4, 0)
	wantOuts(t, e.Tick(time.Second-1))
	wantOuts(t, e.Tick(time.Second), "AskPeer 1/4 probe 1 to w1")
	if w, _ := e.Waiting(time.Second); w != (Wait{Node: 0, Neighbour: 1, Round: 4, For: time.Second}) {
		t.Errorf("waits for %+v", w)
	}
	wantOuts(t, e.Handle(signal(wire.SentPeer, 1, 0)), "AskPeer 1/4 probe 0 to w1")
	e.Handle(from(1, 4))
	wantOuts(t, e.Handle(signal(wire.SentPeer, 1, 0)))
}

func TestMessageThatOvertakesItsDecision(t *testing.T) {
	e, led := ring(t)
	m := from(1, 4)
	m.Worker, m.Known = "w2", 4
	if e.Handle(m); e.lookup(1, 4) != nil {
		t.Error("the message was accepted before its sender was known to serve the node")
	}
	led.Apply(&ledger.Decision{N: 4, Kind: ledger.View, View: 2, Ranks: []ledger.Member{member(0), member(2), member(2), member(3), member(4)}})
	if e.Update(member(0)); e.lookup(1, 4) == nil || e.Dropped() != 0 {
		t.Errorf("the message is missing after the decision; %d dropped", e.Dropped())
	}
	m.Known = 1000
	for range 20 {
		e.Handle(m)
	}
	if len(e.early) != 15 || e.Dropped() != 5 {
		t.Errorf("%d messages are postponed and %d dropped, want 15 and 5", len(e.early), e.Dropped())
	}
}

// FuzzExchange passes arbitrary frames to an exchange, and their payloads to a step as the state of a node.
func FuzzExchange(f *testing.F) {
	for _, kind := range []wire.Kind{wire.Peer, wire.AskPeer, wire.SentPeer} {
		m := from(1, 4)
		if m.Kind = kind; kind != wire.Peer {
			m.Tail = nil
		}
		f.Add(wire.Append(nil, &m.Header, m.Tail))
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		m, err := wire.Decode(frame, nil)
		if err != nil {
			return
		}
		e, led := ring(t)
		e.Handle(m)
		led.N = max(led.N, m.Known)
		e.Update(member(0))
		for k, held := range e.held {
			if k.node != 1 && k.node != 4 || m.Worker != member(k.node).Worker || k.round < 4 || k.round > 9 || len(held.values) != 2 {
				t.Errorf("accepted %d values of node %d in round %d from %q", len(held.values), k.node, k.round, m.Worker)
			}
		}
		_, err = e.net.NewStep(1, []int{0}, func(int) []byte { return m.Tail }, nil)
		if errors.Is(err, wire.ErrBadShape) != (len(m.Tail) != 8) {
			t.Errorf("a state of %d bytes: %v", len(m.Tail), err)
		}
	})
}
