package client

import (
	"slices"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/job/plan"
)

// onTwoServers puts the shards 0 and 2 on one server, and shard 1 on another.
func (x *script) onTwoServers() *script {
	x.s.led.Placement = ledger.Placement{}.Or([]string{"a", "b", "a"})
	return x
}

// wantAsked takes the messages of a kind, and checks to which shards they have gone.
func (x *script) wantAsked(kind wire.Kind, want ...uint32) []wire.Header {
	x.t.Helper()
	var got []uint32
	hs := x.said(kind)
	for _, h := range hs {
		got = append(got, h.Shard)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		x.t.Fatalf("%v has gone to the shards %v, want %v", kind, got, want)
	}
	return hs
}

func TestLoadingServersAreAskedOnceWithGrowingDelay(t *testing.T) {
	x := newScript(t, nil).member(0).onTwoServers()
	x.wantAsked(wire.Where, 0, 1, 2)
	for range 200 {
		x.tick(retry)
	}
	if n := len(x.said(wire.Where)); n > 2*30 {
		t.Errorf("%d queries to two servers within 200 times the shortest delay", n)
	}
	x.tick(maxBackoff * retry)
	h := x.wantAsked(wire.Where, 0, 1)[0]
	x.fromShard(0, wire.Header{Kind: wire.Here, View: h.View, Seq: h.Seq}, nil)
	x.wantAsked(wire.Where, 2)
}

func TestOneServerIsSoonAskedAgain(t *testing.T) {
	x := newScript(t, nil).member(0)
	x.s.led.Placement = ledger.Placement{}.Or([]string{"a", "a", "a"})
	var wait time.Duration
	for _, want := range []time.Duration{retry / 8, retry / 4, retry / 2, retry, retry + retry/8} {
		if wait = x.s.ranks.waitAfter(wait); wait != want {
			t.Fatalf("it waits %v, want %v", wait, want)
		}
	}
}

func TestAnswersPostponeTheRepetition(t *testing.T) {
	x := newScript(t, nil).member(0).onTwoServers()
	h := x.wantAsked(wire.Where, 0, 1, 2)[0]
	x.tick(retry / 2)
	x.fromShard(0, wire.Header{Kind: wire.Here, View: h.View, Seq: h.Seq}, nil)
	x.tick(retry / 2)
	x.wantAsked(wire.Where)
	x.tick(retry / 2)
	x.wantAsked(wire.Where, 1, 2)
}

func TestOnlyLossWidensTheProbesOfADownload(t *testing.T) {
	x := newScript(t, nil).member(0).onTwoServers()
	x.here(0)
	x.said(wire.Pull)
	x.tick(retry)
	h := x.wantAsked(wire.Pull, 0, 1)[0]
	x.fromShard(1, wire.Header{Kind: wire.Waiting, Chunk: 4}, bitmap(1))
	x.wantAsked(wire.Pull)
	x.fromShard(0, wire.Header{Kind: wire.Sent, Chunk: h.Chunk}, nil)
	if got := chunksOf(x.said(wire.Pull)); !slices.Equal(got, []uint32{0, 1, 8, 9}) {
		t.Errorf("after a loss the worker asks about the chunks %v, want all that it awaits from that server", got)
	}
}

func TestCompleteShardsAreProbedInTurn(t *testing.T) {
	x := pushing(t, nil).onTwoServers()
	probes := func(want ...uint32) []wire.Header {
		t.Helper()
		x.tick(maxBackoff * retry)
		return x.wantAsked(wire.AskPush, want...)
	}
	x.arrived(probes(0, 1, 2), 0b11, 0)
	probes(0, 1)
	x.arrived(probes(1, 2), 0b01, 0) // They have lost a chunk.
	x.arrived(probes(0, 1, 2), 0b11, 0)
	x.view(0)
	probes(0, 1, 2)
}

func TestWaitsForRanksAreBriefAndRare(t *testing.T) {
	x := newScript(t, func(p *plan.Worker) { p.Ranks = 8 }).member(0)
	x.here(0)
	x.fromShard(0, wire.Header{Kind: wire.Waiting}, []byte{0xff})
	const want = "step 0 waits for rank 1 (other), rank 2 (other), rank 3 (other) and 4 more"
	for _, c := range []struct {
		pace, lasts time.Duration
		quiet       bool
	}{{0, 5, true}, {0, 31, false}, {5, 9, true}, {5, 11, false}} {
		x.s.pulls.wholeAt, x.s.pulls.pace = x.now, c.pace*time.Second
		if text, quiet := x.s.waitToReport(x.now+c.lasts*time.Second, true); text != want || quiet != c.quiet {
			t.Errorf("%+v: quiet %t, %q", c, quiet, text)
		}
	}
}

func TestFewTicksOnlyWithoutTimers(t *testing.T) {
	if x := newScript(t, nil).member(0); x.s.hasNoTimerWithin(retry) {
		t.Error("a query would not be repeated in time")
	}
	if x := pushing(t, nil); x.s.hasNoTimerWithin(2*retry) || !x.s.hasNoTimerWithin(retry/2) {
		t.Error("the timers of a push and a download are misjudged")
	}
}

func TestManyServersAreAskedLessOften(t *testing.T) {
	x := newScript(t, nil).member(0).onTwoServers()
	x.s.led.Servers = slices.Grow(x.s.led.Servers, 16)[:16]
	x.wantAsked(wire.Where, 0, 1, 2)
	x.tick(retry)
	x.wantAsked(wire.Where, 0, 1)
	x.tick(3 * retry)
	x.wantAsked(wire.Where)
	x.tick(retry)
	x.wantAsked(wire.Where, 0, 1)
}

// A shard that aggregates early may hold a rank's next chunks from an earlier attempt. It would then answer that the rank
// has nothing to do, and lost acknowledgements would keep the window closed for ever.
func TestProbeOfAnAtomicStepSaysWhatWasSent(t *testing.T) {
	x := pushing(t, func(p *plan.Worker) { p.Streaming = false })
	x.tick(maxBackoff * retry)
	for _, h := range x.wantAsked(wire.AskPush, 0, 1, 2) {
		if sent, _ := wire.SentChunksOf(&h); int(sent.Count) != x.plan.Window {
			t.Errorf("shard %d is told of %d sent chunks, want %d", h.Shard, sent.Count, x.plan.Window)
		}
	}
}
