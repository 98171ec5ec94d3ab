package coord

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/round"
	"tributary/job"
)

// A heartbeat that was sent before a worker left, and is read after it, does not bring the
// worker back: others take its ranks at once.
func TestBeatAfterLeaving(t *testing.T) {
	o := running(t, nil)
	late := wire.Header{Kind: wire.Beat, Worker: "b", Incarnation: o.c.workers.byName["b"].inc, Seq: o.c.workers.byName["b"].nonce, Known: o.c.Ledger().N}
	o.leave("b")
	o.hear(late, nil)
	o.tick(0)
	if l := o.c.Ledger(); names(l.Ranks) != "a1 a1 a1 a1" {
		t.Errorf("ranks are with %s after b left", names(l.Ranks))
	}
	if i := slices.IndexFunc(o.outs, func(x Out) bool { return strings.Contains(x.Text, "is back") }); i >= 0 {
		t.Errorf("told that %s", o.outs[i].Text)
	}
	o.join("b", 22) // the next process of the name
	if len(o.c.workers.alive()) != 2 {
		t.Errorf("alive: %v after b came again", o.c.workers.alive())
	}
}

// Workers that are gone and serve nothing are forgotten, however many there were: those that
// left at once, those that were lost when people have seen it.
func TestForget(t *testing.T) {
	o := running(t, nil)
	for i := range 1000 {
		name := fmt.Sprintf("w%d", i)
		o.join(name, uint64(100+i))
		if i%2 == 0 {
			o.leave(name)
		}
		o.beat("a", "b")
	}
	o.tick(timeout / 2)
	if n := len(o.c.Status(o.now).Workers); n > 502 {
		t.Errorf("the status has %d workers, of whom 500 left", n)
	}
	for range int(2 * lostFor / timeout) {
		o.tick(timeout)
		o.beat("a", "b")
	}
	if s := o.c.Status(o.now); len(s.Workers) != 2 || len(o.c.workers.byName) != 2 {
		t.Errorf("the status has %d workers, %d are known, and a and b live", len(s.Workers), len(o.c.workers.byName))
	}
	o.join("w7", 107) // the same process, after a long sleep
	if len(o.c.workers.alive()) != 3 {
		t.Errorf("alive: %v", o.c.workers.alive())
	}
}

// A job that waits for a lost worker says under which name it is to be started.
func TestWaitNamesTheCommand(t *testing.T) {
	for _, both := range []bool{false, true} {
		o := running(t, func(c *Config) { c.OnLoss = job.Wait })
		for range 10 * int(lostFor/timeout) {
			o.tick(timeout)
			if !both {
				o.beat("a")
			}
		}
		for k := range o.epochs {
			o.fromShard(k, wire.Header{Kind: wire.Waiting, Ranks: 4}, []byte{0b1010})
		}
		o.tick(3 * time.Second)
		if !both {
			o.beat("a")
		}
		for k := range o.epochs {
			o.fromShard(k, wire.Header{Kind: wire.Alive}, nil)
		}
		w, want, text := o.c.Status(o.now).WaitingFor, "tributary worker run --job job --name b", "b, lost"
		if both {
			want, text = "tributary worker run --job job --name a", "none is alive"
		}
		if w == nil || w.Command != want || !strings.HasSuffix(w.Text, text) {
			t.Errorf("both lost %v: %+v, want the command %s", both, w, want)
		}
	}
}

// What cannot serve a job is not recommended for it.
func TestOwnWorkers(t *testing.T) {
	for _, own := range []bool{false, true} {
		o := running(t, func(c *Config) { c.Own = own })
		o.tick(timeout)
		o.tick(timeout)
		for k := range o.epochs {
			o.fromShard(k, wire.Header{Kind: wire.Alive}, nil)
		}
		w := o.c.Status(o.now).WaitingFor
		if w == nil || (w.Command == "") != own || strings.Contains(w.Hint, "its script") != own {
			t.Errorf("own workers %v: %+v", own, w)
		}
	}
}

// With fewer places than workers every worker gets work in turn.
func TestRoundsUseAllWorkers(t *testing.T) {
	for _, places := range []int{1, 2, 3} {
		o := running(t, func(c *Config) {
			c.Ranks = places
			c.Closing.Who, c.OnLoss, c.Patience, c.Cohorts = round.Decided, job.Reassign, round.StragglerPolicy{}, round.Cohorts{Seed: 1, Clients: 20, Places: places}
		})
		o.join("c", 3)
		o.join("d", 4)
		o.join("e", 5)
		served := map[string]int{}
		for step := range uint64(16) {
			for r, m := range o.opened(step, 0).Ranks {
				served[m.Worker]++
				o.staged(step, step, r)
			}
			o.beat("a", "b", "c", "d", "e")
		}
		for _, w := range []string{"a", "b", "c", "d", "e"} {
			if served[w] < 16*places/5-places {
				t.Errorf("%d places: %s served %d clients of %d in 16 rounds: %v", places, w, served[w], 16*places, served)
			}
		}
	}
}
