package host

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/server/place"
	"tributary/internal/server/roster"
	"tributary/internal/test/deptest"
	"tributary/layout"
)

func TestDeps(t *testing.T) { deptest.Pure(t) }

const tick = 50 * time.Millisecond

var part = ledger.Part{Cut: ledger.CheckpointID{Timeline: 1, Step: 10}}

// scene is a host of a job with one shard and one checkpoint. The test plays the other servers.
type scene struct {
	*Host
	others map[string]roster.Files
	outs   []Out
}

func newScene(t *testing.T, me string, others map[string]roster.Files) *scene {
	l, err := layout.New([]layout.Tensor{{Name: "w", Shape: []int{8}}}, 8)
	if err != nil {
		t.Fatal(err)
	}
	s := &scene{Host: New(Config{Terms: protocol.Terms{Job: "j", Layout: l, Shards: 1}, Self: ledger.Server{Node: me, Process: 1}, Owners: []string{"b"}, Coordinator: "gone"}, 0), others: others}
	s.Recalled(&ledger.Record{State: ledger.State{N: 3, Timeline: 1, Epochs: []uint64{2}, Cuts: []ledger.CheckpointID{part.Cut}}}, 0)
	s.Listed(1, nil, 0)
	return s
}

func (s *scene) pass(d time.Duration) {
	for end := s.now + d; s.now < end; {
		for node, files := range s.others {
			h, payload := (&roster.Beat{Server: ledger.Server{Node: node}, Timeline: 1, Files: files}).Encode("j")
			s.outs = append(s.outs, s.Handle(wire.NewMessage(h, payload, nil), s.now)...)
		}
		s.outs = append(s.outs, s.Tick(true, s.now+tick)...)
	}
}

// took returns the outputs of a kind, and forgets all.
func (s *scene) took(kind OutKind) []Out {
	outs := slices.DeleteFunc(s.outs, func(o Out) bool { return o.Kind != kind })
	s.outs = nil
	return outs
}

func (s *scene) untilLead() time.Duration {
	from := s.now
	for len(s.took(Lead)) == 0 && s.now < time.Hour {
		s.pass(tick)
	}
	return s.now - from
}

// The successor learns the broker of the last beacon. A decision, which names none, does not replace it.
func TestSuccessorIsToldTheBroker(t *testing.T) {
	s := newScene(t, "a", nil)
	s.Handle(wire.NewMessage(wire.Header{Kind: wire.News, Job: "j", Seq: 3, Broker: "x"}, nil, nil), s.now)
	s.Handle(wire.NewMessage(wire.Header{Kind: wire.News, Job: "j", Seq: 3}, (&ledger.Decision{N: 3, Kind: ledger.View}).Encode(), nil), s.now)
	s.pass(2 * time.Second)
	if leads := s.took(Lead); len(leads) != 1 || leads[0].Broker.Name != "x" {
		t.Errorf("it runs for coordinator with %+v", leads)
	}
}

// Servers run for coordinator one after the other, and wait twice as long after each defeat.
func TestTurns(t *testing.T) {
	for rank, me := range place.Ranked("j", place.Coordinator, []string{"a", "b", "c"}) {
		s := newScene(t, me, map[string]roster.Files{"a": nil, "b": nil, "c": nil})
		for _, patience := range []time.Duration{time.Second, 2 * time.Second, 4 * time.Second} {
			if got, want := s.untilLead(), patience+time.Duration(rank)*time.Second/2; got != want {
				t.Errorf("number %d runs after %v, want %v", rank, got, want)
			}
			s.Deposed(s.now)
		}
	}
}

// A server that stood still, or had no broker, has missed nobody.
func TestOwnOutage(t *testing.T) {
	s := newScene(t, "a", nil)
	s.outs = s.Tick(true, time.Minute)
	for range 100 {
		s.outs = append(s.outs, s.Tick(false, s.now+tick)...)
	}
	if len(s.took(Lead)) > 0 {
		t.Error("it runs for coordinator")
	}
}

func TestNextHolder(t *testing.T) {
	file := roster.File{Part: part, Seal: 7}
	s := newScene(t, "a", map[string]roster.Files{"b": {file}, "c": {file}})
	s.pass(time.Second)
	for _, want := range []string{"b", "c"} {
		outs, err := s.Bring(part, s.now)
		s.outs = append(s.outs, outs...)
		if asked := s.took(Fetch); !errors.Is(err, ErrComing) || len(asked) != 1 || asked[0].From != want {
			t.Fatalf("%v, %+v; want a fetch from %s", err, asked, want)
		}
		s.outs = s.Fetched(file, want, true, errors.New("a flipped bit"), s.now)
	}
	if _, err := s.Bring(part, s.now); !errors.Is(err, ErrDamaged) {
		t.Error(err)
	}
}

// A server that takes over a shard learns that the only file is damaged, although its holder no longer lists it.
func TestOnlyFileIsDamagedElsewhere(t *testing.T) {
	for _, corrupt := range []bool{true, false} {
		holder, heir := newScene(t, "b", map[string]roster.Files{"a": nil}), newScene(t, "a", nil)
		holder.led.Base = part.Cut
		holder.Listed(1, roster.Files{{Part: part, Seal: 7}}, 0)
		holder.Read(part, corrupt, errors.New("unreadable"), 0)
		holder.pass(5 * time.Second)
		heir.pass(5 * time.Second)
		beat := holder.describeSelf()
		h, payload := beat.Encode("j")
		heir.Handle(wire.NewMessage(h, payload, nil), heir.now)
		want := map[bool]error{true: ErrDamaged, false: ErrNowhere}[corrupt]
		if _, err := heir.Bring(part, heir.now); !errors.Is(err, want) {
			t.Errorf("corrupt %v: got %v, want %v", corrupt, err, want)
		}
	}
}

// Without one file that can be trusted the job waits, and names the servers.
func TestWaitsForFiles(t *testing.T) {
	s := newScene(t, "a", map[string]roster.Files{"b": {{Part: part, Seal: 7}}, "c": {{Part: part, Seal: 8}}})
	for _, want := range []string{"b and c have different files gen-1-10.shard-0.db", "start b or c again"} {
		s.pass(3 * time.Second)
		if _, err := s.Bring(part, s.now); err == nil || !strings.Contains(err.Error(), want) || len(s.took(Fetch)) > 0 {
			t.Errorf("%v, want %q", err, want)
		}
		s.others = nil
	}
}

// Copies that fall behind skip checkpoints.
func TestBacklog(t *testing.T) {
	for waiting, want := range map[uint64]uint64{backlog: 11, 20: 30} {
		var files roster.Files
		for i := range waiting {
			files = files.With(roster.File{Part: ledger.Part{Cut: ledger.CheckpointID{Timeline: 1, Step: 11 + i}}})
		}
		s := newScene(t, "a", map[string]roster.Files{"b": files})
		s.led.Placement = s.Placement()
		s.pass(tick)
		if asked := s.took(Fetch); len(asked) == 0 || asked[0].Part.Cut.Step != want {
			t.Errorf("of %d it asks for %+v, want step %d first", waiting, asked, want)
		}
	}
}

// A finished job gets a lost copy back without a coordinator, however long that takes, and sleeps again.
func TestAudit(t *testing.T) {
	file := roster.File{Part: part, Seal: 7}
	s := newScene(t, "a", nil)
	s.led.Finished = true
	s.pass(time.Minute)
	s.others = map[string]roster.Files{"b": {file}}
	if s.pass(time.Second); !s.Asleep() || len(s.took(Fetch)) > 0 {
		t.Fatal("it does not rest")
	}
	s.outs = s.Audit(s.now)
	s.pass(time.Minute)
	if slices.ContainsFunc(s.outs, func(o Out) bool { return o.Kind == Lead || o.Kind == Rouse }) || len(s.took(Fetch)) != 1 || s.Asleep() || !s.Auditing() {
		t.Fatalf("it does not wait for its copy alone: %+v", s.copies)
	}
	s.Fetched(file, "b", false, nil, s.now)
	if s.pass(3 * time.Second); !s.Asleep() || s.Auditing() {
		t.Error("it stays awake")
	}
}

// Exactly one further server copies a part that two have, if the job wants that, the checkpoint is recorded, and the disk
// has room.
func TestThirdCopy(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*scene)
		want   int
	}{
		"recorded":     {func(*scene) {}, 1},
		"another job":  {func(s *scene) { s.cfg.ThirdCopy = false }, 0},
		"not recorded": {func(s *scene) { s.led.Cuts = nil }, 0},
		"a full disk":  {func(s *scene) { s.SetLowDisk(true) }, 0},
	} {
		file, fetches := roster.File{Part: part, Seal: 7}, 0
		for _, me := range []string{"a", "d", "e"} {
			s := newScene(t, me, map[string]roster.Files{"a": nil, "b": {file}, "c": {file}, "d": nil, "e": nil})
			s.cfg.ThirdCopy = true
			s.pass(tick)
			s.led.Placement = s.Placement()
			c.change(s)
			s.pass(time.Second)
			fetches += len(s.took(Fetch))
		}
		if fetches != c.want {
			t.Errorf("%s: %d servers fetch the part, want %d", name, fetches, c.want)
		}
	}
}
