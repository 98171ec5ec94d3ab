package peers

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"tributary/comm/wire"
	"tributary/fedopt"
	"tributary/internal/base/pieces"
	"tributary/internal/core/ledger"
	"tributary/layout"
)

const testRetry = 100 * time.Millisecond

// cluster has workers with large nodes, and a network between them that keeps the order of messages.
type cluster struct {
	net     *Network
	led     *ledger.State
	now     time.Duration
	workers []*host
	queue   []parcel
	lose    func(p *parcel) bool
}

type parcel struct {
	to string
	m  *wire.Message
}

// host is a worker. Its relay is shard number id, and it reaches all relays but those in cut.
type host struct {
	id       int
	exchange *LargeExchange
	nodes    []int
	step     *Step
	sent     bool
	cut      map[int]bool
}

func (h *host) Choose(int) (int, bool) { return h.id, !h.cut[h.id] }
func (h *host) Reaches(shard int) bool { return !h.cut[shard] }

func largeNetwork(rule fedopt.NetworkRule, topology string, nodes, params int, buffers []layout.Range) *Network {
	top, _ := fedopt.NewTopology(topology, nodes, 0.7, 1)
	mixer, err := fedopt.NewMixer[float32](rule, top, 1)
	if err != nil {
		panic(err)
	}
	mixer.Buffers = buffers
	n := NewNetwork(mixer, params, 4)
	n.Large = true
	return n
}

func testGradient(x []float32, node int, round uint64, g []float32) float64 {
	for i := range g {
		g[i] = x[i]/2 + float32((i+3*node+int(round))%7)
	}
	return 0
}

// newCluster gives node i to worker i mod workers, and begins step 0.
func newCluster(net *Network, workers, pieceLen int) *cluster {
	c := &cluster{net: net, led: &ledger.State{N: 3, Timeline: 2, View: 1, Since: make([]uint64, net.nodes)}, lose: func(*parcel) bool { return false }}
	for id := range workers {
		c.workers = append(c.workers, &host{id: id, cut: map[int]bool{}})
	}
	for node := range net.nodes {
		h := c.workers[node%workers]
		c.led.Ranks = append(c.led.Ranks, member(h.id))
		h.nodes = append(h.nodes, node)
	}
	for _, h := range c.workers {
		h.exchange = NewLargeExchange(net, c.led, LargeConfig{Retry: testRetry, PieceLen: pieceLen, Now: func() time.Duration { return c.now }, Relays: h})
		h.exchange.Update(member(h.id))
		h.step, _ = net.NewStep(0, h.nodes, func(int) []byte { return net.FirstState(nil) }, testGradient)
	}
	return c
}

func (c *cluster) post(from *host, outs []Out) {
	for _, o := range outs {
		o.H.Worker, o.H.Incarnation = member(from.id).Worker, 1
		o.H.Timeline, o.H.View, o.H.Known = c.led.Timeline, c.led.View, c.led.N
		c.queue = append(c.queue, parcel{o.To, wire.NewMessage(o.H, slices.Clone(o.Tail), nil)})
	}
}

// advance lets a worker's nodes do what they can without further messages.
func (c *cluster) advance(h *host) {
	for !h.step.Done() {
		if !h.sent {
			c.post(h, h.exchange.Send(h.nodes, h.step.Round(), h.step.Messages()))
			h.sent = true
		}
		messages, ok := h.exchange.Receive(h.nodes, h.step.Round(), c.now)
		if !ok {
			return
		}
		h.step.Mix(messages)
		h.sent = false
		c.post(h, h.exchange.Mixed())
	}
}

// turn delivers the messages that are on their way, and then lets the time d pass. It reports whether the step is done.
func (c *cluster) turn(d time.Duration) bool {
	queue := c.queue
	c.queue = nil
	for _, p := range queue {
		h := c.workers[slices.IndexFunc(c.workers, func(h *host) bool { return member(h.id).Worker == p.to })]
		if shard, relayed := wire.RelayOf(&p.m.Header).Shard(); !c.lose(&p) && !(relayed && h.cut[shard]) {
			c.post(h, h.exchange.Handle(p.m))
		}
	}
	c.now += d
	done := true
	for _, h := range c.workers {
		c.advance(h)
		c.post(h, h.exchange.Tick(c.now))
		done = done && h.step.Done()
	}
	return done
}

func (c *cluster) finishes(d time.Duration) bool {
	for range 20000 {
		if c.turn(d) {
			return true
		}
	}
	return false
}

// Under any loss, large nodes end with the parameters of a simulated network, and with the same states on any number of
// workers. A worker holds the messages of one round.
func TestLargeNodesEqualTheSimulation(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rule := rapid.SampledFrom(fedopt.NetworkRules[2:]).Draw(t, "rule")
		topology := rapid.SampledFrom([]string{"ring", "star", "complete", "exponential", "one_peer"}).Draw(t, "topology")
		nodes, params := rapid.IntRange(2, 6).Draw(t, "nodes"), 12
		buffers := rapid.SampledFrom([][]layout.Range{nil, {{Lo: 0, Hi: 2}, {Lo: 5, Hi: 6}}, {{Lo: 3, Hi: 12}}, {{Lo: 0, Hi: 12}}}).Draw(t, "buffers")
		net := largeNetwork(rule, topology, nodes, params, buffers)
		c, alone := newCluster(net, rapid.IntRange(2, nodes).Draw(t, "workers"), rapid.IntRange(5, 60).Draw(t, "piece")), newCluster(net, 1, 0)
		random := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "losses"), 0))
		c.lose = func(*parcel) bool {
			for _, h := range c.workers {
				if most := len(h.nodes) * (net.Degree() + 1); h.exchange.Held() > most {
					t.Fatalf("worker %d holds %d messages, want at most %d", h.id, h.exchange.Held(), most)
				}
			}
			return random.IntN(5) == 0
		}
		if !c.finishes(testRetry) || !alone.finishes(0) {
			t.Fatal("the step does not end")
		}

		x, g := make([][]float32, nodes), make([][]float32, nodes)
		for i := range x {
			x[i], g[i] = make([]float32, params), make([]float32, params)
		}
		simulated, _ := fedopt.NewNetwork(rule, net.mixer.Topology(), x, 1)
		simulated.SetBuffers(buffers)
		for round := range net.Stride {
			for i := range g {
				testGradient(simulated.X[i], i, round+1, g[i])
			}
			simulated.Step(round+1, g, nil)
		}
		for _, h := range c.workers {
			for i, node := range h.nodes {
				got, state, _ := h.step.Result(i)
				_, want, _ := alone.workers[0].step.Result(node)
				if !slices.Equal(got, simulated.X[node]) || !bytes.Equal(state, want) {
					t.Fatalf("node %d has %v, want %v; states equal: %v", node, got, simulated.X[node], bytes.Equal(state, want))
				}
			}
		}
	})
}

// routes counts the bytes of the pieces that arrive, by their route.
func (c *cluster) routes(lose func(p *parcel) bool) map[wire.Relay]int {
	carried := map[wire.Relay]int{}
	c.lose = func(p *parcel) bool {
		if lose(p) {
			return true
		}
		carried[wire.RelayOf(&p.m.Header)] += len(p.m.Tail)
		return false
	}
	return carried
}

func TestRoutesOfPieces(t *testing.T) {
	const message = 4 * 4 * (400 - 100) // four rounds, without the buffers
	first, second := wire.RelayAt(0), wire.RelayAt(1)
	for name, x := range map[string]struct {
		event func(c *cluster, p *parcel) (lost bool)
		want  func(carried map[wire.Relay]int) bool
	}{
		"each sender's relay carries its pieces once, however slowly": {
			func(*cluster, *parcel) bool { return false },
			func(n map[wire.Relay]int) bool {
				return n[first] == message && n[second] == message && n[wire.NoRelay] == 0
			}},
		"the sender loses its relay": {
			func(c *cluster, p *parcel) bool {
				c.workers[0].cut[0] = c.workers[0].cut[0] || len(p.m.Tail) > 0
				return false
			},
			func(n map[wire.Relay]int) bool { return n[wire.NoRelay] > message/2 && n[second] == message }},
		"the listener does not reach the relay": {
			func(c *cluster, _ *parcel) bool { c.workers[1].cut[0] = true; return false },
			func(n map[wire.Relay]int) bool { return n[wire.NoRelay] == message && n[first] == 0 }},
		"the relay passes nothing on": {
			func(_ *cluster, p *parcel) bool { return wire.RelayOf(&p.m.Header) == first },
			func(n map[wire.Relay]int) bool { return n[wire.NoRelay] == message }},
	} {
		c := newCluster(largeNetwork(fedopt.NetworkRules[3], "one_peer", 2, 400, []layout.Range{{Lo: 50, Hi: 150}}), 2, 20)
		carried := c.routes(func(p *parcel) bool { return x.event(c, p) })
		if !c.finishes(20*testRetry) || !x.want(carried) {
			t.Errorf("%s: bytes by route: %v; a node's messages have %d", name, carried, message)
		}
	}
}

// The listeners of a star's centre together request no more than its queue holds.
func TestWindowsFitTheSendersQueue(t *testing.T) {
	c := newCluster(largeNetwork(fedopt.NetworkRules[3], "star", 40, 100, nil), 40, 4)
	most := 0
	for done := false; !done; {
		done = c.turn(0)
		inFlight := map[string]int{}
		for _, p := range c.queue {
			if len(p.m.Tail) > 0 {
				inFlight["from "+p.m.Worker]++
				inFlight["to "+p.to]++
			}
		}
		for _, n := range inFlight {
			most = max(most, n)
		}
	}
	if most > pieces.TotalWindow || most < pieces.TotalWindow/2 {
		t.Errorf("up to %d pieces are in flight to or from one worker, want nearly %d", most, pieces.TotalWindow)
	}
}

func TestWaitCountsFromTheLastPiece(t *testing.T) {
	c := newCluster(largeNetwork(fedopt.NetworkRules[3], "ring", 2, 400, nil), 2, 4)
	e := c.workers[0].exchange
	for range 12 {
		c.turn(time.Second)
	}
	if w, ok := e.Waiting(c.now); !ok || w.Round != 1 || w.For > time.Second {
		t.Errorf("while pieces arrive, the wait is %+v", w)
	}
	c.lose = func(*parcel) bool { return true }
	for range 5 {
		c.turn(time.Second)
	}
	if w, _ := e.Waiting(c.now); w != (Wait{Node: 0, Neighbour: 1, Round: 1, For: 6 * time.Second}) {
		t.Errorf("after the last piece, the wait is %+v", w)
	}
}

// A new rank assignment ends all transfers, and only then may a round begin again.
func TestNewAssignmentForgetsTheStep(t *testing.T) {
	c := newCluster(largeNetwork(fedopt.NetworkRules[3], "ring", 2, 400, nil), 2, 4)
	h := c.workers[0]
	for h.step.Round() < 2 || len(c.queue) == 0 || len(c.queue[0].m.Tail) == 0 {
		c.turn(0)
	}
	if !h.exchange.Repeats(1) || h.exchange.Repeats(2) || h.exchange.Held() != 1 {
		t.Fatalf("in round 2, round 1 can begin again, round 2 cannot, or %d messages are held", h.exchange.Held())
	}
	c.led.Apply(&ledger.Decision{N: 4, Kind: ledger.View, View: 2, Ranks: c.led.Ranks, Anew: true})
	outs := len(h.exchange.Update(member(0)))
	for _, p := range c.queue {
		outs += len(h.exchange.Handle(p.m))
	}
	if h.exchange.Repeats(1) || h.exchange.Held() != 0 || outs > 0 || h.exchange.Dropped() > 0 {
		t.Errorf("%d messages are held, %d sent and %d counted as dropped, want none", h.exchange.Held(), outs, h.exchange.Dropped())
	}
}

func offerOfNode1() wire.Header {
	h := wire.Header{Kind: wire.SentPeer, Job: "job", Worker: "w1", Incarnation: 1, Timeline: 2, View: 1, Known: 3, Rank: 1, Step: 1}
	wire.Offer{Len: 40, Sum: 1}.Put(&h)
	return h
}

func TestBadOffersTakeNoMemory(t *testing.T) {
	for name, change := range map[string]func(h *wire.Header){
		"":                                func(*wire.Header) {},
		"another length":                  func(h *wire.Header) { h.Hi = 1 << 40 },
		"a node that is no neighbour":     func(h *wire.Header) { h.Rank, h.Worker = 2, "w2" },
		"a worker that does not serve it": func(h *wire.Header) { h.Worker = "w2" },
		"the step after the next":         func(h *wire.Header) { h.Step = 9 },
	} {
		c := newCluster(largeNetwork(fedopt.NetworkRules[3], "ring", 5, 10, nil), 5, 0)
		c.advance(c.workers[0])
		e, h := c.workers[0].exchange, offerOfNode1()
		change(&h)
		outs := e.Handle(wire.NewMessage(h, nil, nil))
		if taken := len(outs) == 1 && e.Held() == 1; taken != (name == "") || (e.Dropped() == 1) == taken {
			t.Errorf("%q: %d requests, %d messages held, %d dropped", name, len(outs), e.Held(), e.Dropped())
		}
	}
}

// FuzzLargeExchange passes two arbitrary frames to an exchange in the middle of a round.
func FuzzLargeExchange(f *testing.F) {
	offer := offerOfNode1()
	piece := offer
	piece.Kind = wire.Peer
	wire.PieceReply{Ref: pieces.Ref{Len: 40, Sum: 1}, Data: make([]byte, 40)}.Put(&piece)
	f.Add(wire.Append(nil, &offer, nil), wire.Append(nil, &piece, make([]byte, 40)))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		c := newCluster(largeNetwork(fedopt.NetworkRules[3], "ring", 5, 10, nil), 5, 0)
		c.advance(c.workers[0])
		e := c.workers[0].exchange
		for _, frame := range [][]byte{first, second} {
			if m, err := wire.Decode(frame, nil); err == nil {
				e.Handle(m)
			}
		}
		for k, x := range e.offers {
			if k.node != 1 && k.node != 4 || x.from != member(k.node).Worker || k.round > 8 {
				t.Errorf("accepted an offer of node %d in round %d from %q", k.node, k.round, x.from)
			}
		}
	})
}
