package coord

import (
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/cluster/roster"
	"tributary/ledger"
	"tributary/round"
)

// The first of two servers restarts with this release.
func TestServersOfTwoReleases(t *testing.T) {
	for _, c := range []struct {
		name    string
		closing round.Closing
		memory  int64
		want    []string // nil: the job waits
		says    string
	}{
		{"synchronous", round.Closing{}, 0, []string{"ps-1", "ps-2"}, "Nothing"},
		{"asynchronous", round.Closing{Who: round.Each}, 0, []string{"ps-1", "ps-1"}, "upgrade ps-2"},
		{"without room", round.Closing{Who: round.Each}, 3e9, nil, "ps-2 must be upgraded"},
	} {
		o := running(t, func(cfg *Config) { cfg.Closing = c.closing })
		o.c.cfg.Takes = func(held, _ int) int64 { return int64(held) * 2e9 }
		upgraded := roster.Beat{Server: ledger.Server{Node: "ps-1", Process: 20}, Memory: c.memory, KnowsUneven: true}
		o.serve(3*time.Second, roster.Beat{Server: ps2}, upgraded)
		var got []string
		if o.c.led.Timeline > 1 {
			got = o.c.led.Nodes()
		}
		if s := o.c.Status(o.now); !slices.Equal(got, c.want) || !strings.Contains(s.Verdict().Text, c.says) {
			t.Errorf("%s: the new timeline is on %v, and the status says %q", c.name, got, s.Verdict().Text)
		}
	}
}

func TestBeginRecordsSharedAbilities(t *testing.T) {
	const ofALaterRelease = 1 << 31
	all := ledger.AllAbilities()
	for other, want := range map[ledger.Abilities]ledger.Abilities{0: 0, all: all, all | ofALaterRelease: all} {
		o := running(t, func(*Config) {})
		restarted := roster.Beat{Server: ledger.Server{Node: "ps-1", Process: 20}, Abilities: all | ofALaterRelease}
		o.serve(3*time.Second, roster.Beat{Server: ps2, Abilities: other}, restarted)
		if led := o.c.led; led.Timeline != 2 || led.Abilities != want {
			t.Errorf("beside a server with %b, timeline %d has the abilities %b, want %b", other, led.Timeline, led.Abilities, want)
		}
		if got := o.c.led.Oldest; (got == ps2.Node) != (other == 0) || got == ps1.Node {
			t.Errorf("beside a server with %b, %q is named as the oldest", other, got)
		}
	}
}
