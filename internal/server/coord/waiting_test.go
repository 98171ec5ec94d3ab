package coord

import (
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/internal/server/roster"
)

func (o *office) events() (kinds []watch.EventKind, texts string) {
	for _, x := range o.outs {
		if x.Kind == NoteEvent {
			kinds = append(kinds, x.Event.Kind)
			texts += x.Event.Text + "\n"
		}
	}
	o.outs = slices.DeleteFunc(o.outs, func(x Out) bool { return x.Kind == NoteEvent })
	return kinds, texts
}

// With a server dead its workers cannot go on: shards that live soon miss them, and still
// none of them is named.
func TestFirstCause(t *testing.T) {
	o := running(t, nil)
	alive := func(k int) { o.fromShard(k, wire.Header{Kind: wire.Alive}, nil) }
	alive(0)
	alive(1)
	o.tick(50 * time.Millisecond)
	o.events()
	for i := range 60 { // ps-2 is dead
		o.tick(100 * time.Millisecond)
		o.beat("a", "b")
		alive(0)
		if i > 2 {
			o.fromShard(0, wire.Header{Kind: wire.Waiting}, []byte{0b1010})
		}
		w := o.c.Status(o.now).WaitingFor
		if w != nil && (w.Kind != watch.ForServer || !slices.Equal(w.Names, []string{"ps-2"})) {
			t.Fatalf("after %d ms it waits for %+v", 100*(i+1), w)
		}
		if w == nil && i > 14 {
			t.Fatalf("after %d ms it waits for nobody", 100*(i+1))
		}
	}
	if kinds, text := o.events(); !slices.Equal(kinds, []watch.EventKind{watch.Silent}) || !strings.Contains(text, "ps-2") {
		t.Errorf("%v: %s", kinds, text)
	}
	alive(1)
	o.tick(50 * time.Millisecond)
	if kinds, _ := o.events(); !slices.Equal(kinds, []watch.EventKind{watch.Back}) {
		t.Errorf("when it is back: %v", kinds)
	}
}

// Without the broker the coordinator hears nobody, and blames nobody else.
func TestNoBroker(t *testing.T) {
	o := running(t, nil)
	o.ready()
	o.tick(50 * time.Millisecond)
	o.events()
	o.c.Connected(false, o.now)
	o.tick(5 * time.Second)
	if w := o.c.Status(o.now).WaitingFor; w == nil || w.Kind != watch.ForBroker || w.Seconds != 5 {
		t.Errorf("it waits for %+v", w)
	}
	o.c.Connected(true, o.now)
	o.tick(time.Second)
	if w := o.c.Status(o.now).WaitingFor; w != nil && w.Kind == watch.ForServer {
		t.Errorf("as the broker is back it waits for %+v", w)
	}
	if kinds, text := o.events(); slices.Contains(kinds, watch.Silent) {
		t.Errorf("%v: %s", kinds, text)
	}
}

// One rank that is missing is named; all of them compute, unless it takes too long.
func TestAllCompute(t *testing.T) {
	o := running(t, nil)
	wait := func(missing byte, d time.Duration) string {
		for begin := o.now; o.now-begin < d; {
			o.tick(100 * time.Millisecond)
			o.beat("a", "b")
			for k := range o.epochs {
				o.fromShard(k, wire.Header{Kind: wire.Alive}, nil)
				o.fromShard(k, wire.Header{Kind: wire.Waiting}, []byte{missing})
			}
		}
		return o.c.Status(o.now).WaitingFor.String()
	}
	if got := wait(0b1111, 8*time.Second); got != "" {
		t.Errorf("while all compute it waits for %q", got)
	}
	if got := wait(0b1010, time.Second); got == "" || strings.Contains(got, " and ") {
		t.Errorf("it waits for %q", got)
	}
	if got := wait(0b1111, 4*time.Second); got != "a and b" {
		t.Errorf("after 13 s it waits for %q", got)
	}
}

func TestSlow(t *testing.T) {
	o := running(t, nil)
	late := func(k int, x ...float64) {
		o.fromShard(k, wire.Header{Kind: wire.Awaited, Count: uint32(len(x))}, wire.Bytes64(x))
	}
	slow := func() string {
		if s := o.c.Status(o.now); s.Slow != nil {
			return s.Slow.Worker
		}
		return ""
	}
	of := func(name string) (ranks []float64) {
		for r, m := range o.c.Ledger().Ranks {
			if m.Worker == name {
				ranks = append(ranks, float64(r))
			}
		}
		return ranks
	}
	b := of("b")
	for step := range uint64(3) { // each takes half a second
		o.tick(500 * time.Millisecond)
		o.report(step+1, step+1)
	}
	late(0, b[0], 0.2)
	late(1, b[0], 0.1, b[1], 0.1)
	if got := slow(); got != "" {
		t.Errorf("%q holds the others up, with 20 %% at one shard and as much at another", got)
	}
	late(0, b[0], 0.2, b[1], 0.1, 1e9, 1, -1, 1, 0.5, 7)
	if got := slow(); got != "b" {
		t.Errorf("%q holds the others up", got)
	}
	for range 8 {
		o.tick(500 * time.Millisecond)
		o.beat("a", "b")
	}
	if got := slow(); got != "" {
		t.Errorf("%q holds the others up though no shard says so any more", got)
	}
	o.tick(500 * time.Millisecond)
	o.report(5000, 5000)
	if late(0, b[0], 0.9); slow() != "" {
		t.Errorf("%q holds the others up in steps of a tenth of a millisecond", slow())
	}
}

// What happens to a job is told once, with the steps that are made again; that workers
// leave at the end is not.
func TestEvents(t *testing.T) {
	o := running(t, nil)
	o.events()
	o.report(12, 13)
	o.saved(10)
	o.report(23, 24)
	o.epochs[1] += 100 // ps-2 restarted
	o.fromShard(1, wire.Header{Kind: wire.Ready}, nil)
	o.fromShard(0, wire.Header{Kind: wire.Alive}, nil)
	kinds, text := o.events()
	if !slices.Equal(kinds, []watch.EventKind{watch.Checkpoint, watch.Rollback}) || !strings.Contains(text, "ps-2 restarted: back to the checkpoint at step 10; 14 steps are repeated") {
		t.Errorf("%v:\n%s", kinds, text)
	}
	o.hear(wire.Header{Kind: wire.Leave, Worker: "b", Seq: o.c.workers.byName["b"].nonce}, nil)
	if kinds, text := o.events(); !slices.Equal(kinds, []watch.EventKind{watch.Moved}) || !strings.Contains(text, "moved from b to a") {
		t.Errorf("%v:\n%s", kinds, text)
	}
	s := o.c.Status(o.now)
	if s.Rollbacks != 1 || s.RankMoves == 0 {
		t.Errorf("%d rollbacks, %d moves", s.Rollbacks, s.RankMoves)
	}
	cfg := o.c.cfg
	cfg.Reached = 30
	again := New(cfg, o.record(), o.revision, o.now)
	told := false
	serving := func(node string, process uint64) []Out {
		h, tail := (&roster.Beat{Server: ledger.Server{Node: node, Process: process}}).Encode("job")
		return again.Handle(wire.NewMessage(h, tail, nil), o.now)
	}
	serving("ps-2", o.epochs[1]+1)
	for _, x := range serving("ps-1", o.epochs[0]) {
		if x.Kind == Propose && x.Decision.Kind == ledger.Begin {
			told = slices.ContainsFunc(again.Decided(99, o.now), func(x Out) bool { return strings.Contains(x.Event.Text, "; 20 steps are repeated") })
		}
	}
	if !told {
		t.Error("the next coordinator does not tell how many steps are repeated")
	}
	if again := New(o.c.cfg, o.record(), o.revision, o.now); again.Status(o.now).Rollbacks != 1 || again.Status(o.now).RankMoves != s.RankMoves {
		t.Error("the next coordinator counts from 0")
	}
	o.report(o.c.cfg.Steps, o.c.cfg.Steps)
	o.saved(o.c.cfg.Steps)
	o.hear(wire.Header{Kind: wire.Leave, Worker: "a", Seq: o.c.workers.byName["a"].nonce}, nil)
	if kinds, text := o.events(); !slices.Equal(kinds, []watch.EventKind{watch.Checkpoint, watch.End}) {
		t.Errorf("at the end %v:\n%s", kinds, text)
	}
}
