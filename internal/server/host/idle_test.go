package host

import (
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/server/roster"
)

// A server whose own heartbeats do not come back has not missed the coordinator.
func TestSilentConnection(t *testing.T) {
	s := newScene(t, "a", nil)
	s.listener.Echo = true
	if s.pass(time.Minute); len(s.took(Lead)) > 0 {
		t.Error("it runs for coordinator")
	}
	s.others = map[string]roster.Files{"a": nil}
	if s.pass(2 * time.Second); len(s.took(Lead)) != 1 {
		t.Error("it does not run for coordinator on a working connection")
	}
}

// A stopped job rests after its coordinator's last beacon, until a heartbeat or a changed folder wakes it.
func TestRest(t *testing.T) {
	for name, wake := range map[string]func(*scene){
		"heartbeat": func(s *scene) { s.others = map[string]roster.Files{"b": nil} },
		"file":      func(s *scene) { s.Listed(1, roster.Files{{Part: part}}, s.now) },
	} {
		s := newScene(t, "a", nil)
		s.led.Stopped, s.led.StopAt = true, part.Cut.Step
		s.Handle(wire.NewMessage(wire.Header{Kind: wire.News, Job: "j", Seq: s.led.N, Hi: s.led.N}, nil, nil), s.now)
		if s.pass(time.Minute); !s.Asleep() || len(s.outs) > 0 {
			t.Fatalf("at rest it does %+v", s.outs)
		}
		wake(s)
		if s.pass(time.Second); s.Asleep() || len(s.took(ToServers)) == 0 {
			t.Errorf("a %s does not wake it", name)
		}
	}
}

// Heartbeats without news wait for the server's bundle.
func TestRepeats(t *testing.T) {
	s := newScene(t, "a", nil)
	h, payload := (&roster.Beat{Server: ledger.Server{Node: "b"}}).Encode("j")
	s.Handle(wire.NewMessage(h, payload, nil), s.now)
	s.pass(roster.BeatEvery)
	if beats := s.took(ToServers); len(beats) != 1 || !beats[0].Repeats {
		t.Errorf("it sends %+v", beats)
	}
}

// A server that is drained while a job rests does not rely on the copies that it remembers.
func TestDrainAfterRest(t *testing.T) {
	files := roster.Files{{Part: part}}
	s := newScene(t, "a", map[string]roster.Files{"b": files})
	s.led.Stopped, s.led.StopAt, s.led.Leader = true, part.Cut.Step, "b"
	s.Listed(1, files, s.now)
	s.pass(tick)
	s.Handle(wire.NewMessage(wire.Header{Kind: wire.News, Job: "j", Seq: s.led.N, Hi: s.led.N}, nil, nil), s.now)
	s.others = nil
	s.pass(time.Minute)
	if s.Leave(false, s.now); s.Holds() == "" {
		t.Error("it may go although the other holder has not been heard for a minute")
	}
	s.others = map[string]roster.Files{"b": files}
	if s.pass(tick); s.Holds() != "" {
		t.Errorf("it stays for %s", s.Holds())
	}
}
