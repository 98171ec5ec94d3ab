package host

import (
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/server/roster"
)

// listenTo lets a second pass, in which the given servers send their heartbeats.
func (s *scene) listenTo(beats ...roster.Beat) {
	for end := s.now + time.Second; s.now < end; s.pass(tick) {
		for _, b := range beats {
			b.Timeline = 1
			h, payload := b.Encode("j")
			s.outs = append(s.outs, s.Handle(wire.NewMessage(h, payload, nil), s.now)...)
		}
	}
}

func beatOf(node string, flags roster.Flag, files ...roster.File) roster.Beat {
	return roster.Beat{Server: ledger.Server{Node: node}, Flags: flags, Files: files}
}

func TestFilesOfDepartingServersAreCopiedLatestFirst(t *testing.T) {
	older := roster.File{Part: part}
	latest := roster.File{Part: ledger.Part{Cut: ledger.CheckpointID{Timeline: 1, Step: 20}}}
	s := newScene(t, "a", nil)
	s.led.Cuts = append(s.led.Cuts, latest.Cut)
	if s.listenTo(beatOf("b", 0, older, latest), beatOf("c", 0, older, latest)); len(s.took(Fetch)) > 0 {
		t.Fatal("it makes a third copy")
	}
	s.listenTo(beatOf("b", roster.Departs, older, latest), beatOf("c", roster.Departs, older, latest))
	if asked := s.took(Fetch); len(asked) != 2 || asked[0].Part != latest.Part {
		t.Errorf("it asks for %+v", asked)
	}
}

func TestDepartingServerWaitsForCopiesThatStay(t *testing.T) {
	file := roster.File{Part: part}
	full := beatOf("c", 0)
	full.Trouble = "no space left"
	for name, c := range map[string]struct {
		others  []roster.Beat
		parts   int
		trouble string
	}{
		"the copy departs too":     {[]roster.Beat{beatOf("b", roster.Departs, file), beatOf("c", 0)}, 1, ""},
		"one of two has it":        {[]roster.Beat{beatOf("b", 0, file), beatOf("c", 0)}, 1, ""},
		"the only one has it":      {[]roster.Beat{beatOf("b", roster.Departs), beatOf("c", 0, file)}, 0, ""},
		"the second disk is full":  {[]roster.Beat{beatOf("b", 0, file), full}, 0, ""},
		"the only disk is full":    {[]roster.Beat{full}, 1, "c cannot store a copy: no space left"},
		"all other servers depart": {[]roster.Beat{beatOf("b", roster.Departs, file)}, 1, "no server that stays"},
	} {
		s := newScene(t, "a", nil)
		s.Listed(1, roster.Files{file}, 0)
		s.SetDeparting(true, 0)
		s.listenTo(c.others...)
		parts, trouble := s.Uncopied()
		if parts != c.parts || !strings.HasPrefix(trouble, c.trouble) || (trouble == "") != (c.trouble == "") {
			t.Errorf("%s: %d parts, %q", name, parts, trouble)
		}
		if self := s.servers.Get("a"); !self.Stays(s.now) || self.KeepsCopies(s.now) {
			t.Errorf("%s: the flags are %b, but the shards must stay", name, self.Flags)
		}
	}
}
