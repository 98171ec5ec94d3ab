package host

import (
	"testing"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/server/roster"
)

// exitingOwner returns the server of the only shard, which has begun to exit. The checkpoint is at step 10.
func exitingOwner(t *testing.T) *scene {
	s := newScene(t, "b", nil)
	s.led.Placement = ledger.Place([]ledger.Server{s.cfg.Self})
	s.place()
	s.Leave(true, 0)
	return s
}

func TestExitWaitsAsLongAsBytesMove(t *testing.T) {
	const forEver = 2 * unsavedPatience
	for name, c := range map[string]struct {
		reached uint64
		writes  bool
		unfit   string
		other   roster.Flag
		waits   time.Duration
	}{
		"it writes":              {reached: 12, writes: true, waits: forEver},
		"another server copies":  {reached: 12, other: roster.Copying, waits: forEver},
		"its writes always fail": {reached: 12, writes: true, unfit: "the disk is full", waits: unsavedPatience},
		"nothing moves":          {reached: 12, waits: unsavedPatience},
		"all steps are saved":    {reached: 10, waits: savedPatience},
	} {
		s := exitingOwner(t)
		s.SetUnfit(c.unfit)
		for !s.MoveStalled(c.reached) && s.now < forEver {
			if s.listenTo(beatOf("a", c.other)); c.writes {
				s.BytesMoved(s.now)
			}
			s.outs = nil
		}
		if got := s.now.Truncate(10 * time.Second); got != c.waits {
			t.Errorf("%s: it waits for %v, want %v", name, got, c.waits)
		}
	}
}

func TestReplicaThatStaysKeepsTheSteps(t *testing.T) {
	for flags, want := range map[roster.Flag]bool{0: false, roster.Leaving: true} {
		s := exitingOwner(t)
		s.led.Placement = ledger.PlaceWithBackups([]ledger.Server{s.cfg.Self}, []ledger.Server{{Node: "a"}})
		if s.listenTo(beatOf("a", flags)); s.LosesSteps(12) != want {
			t.Errorf("the other server has the flags %b: want %v", flags, want)
		}
	}
}

func TestLeavingServerSendsEachFileOnce(t *testing.T) {
	file := roster.File{Part: part}
	leaving := beatOf("a", roster.Leaving, file)
	var sources []string
	for me, other := range map[string]string{"b": "c", "c": "b"} {
		s := newScene(t, me, nil)
		s.listenTo(leaving, beatOf(other, 0))
		s.listenTo(leaving, beatOf(other, 0, file))
		for _, o := range s.took(Fetch) {
			sources = append(sources, o.From)
		}
	}
	if len(sources) != 2 || (sources[0] == "a") == (sources[1] == "a") {
		t.Errorf("the copies come from %v", sources)
	}
}
