package host

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/server/roster"
)

// crowd is a host among many servers, the first of which coordinates.
type crowd struct {
	*scene
	coordinator *roster.Roster
	others      []*roster.Beat
	beaconsLost bool
}

func newCrowd(t *testing.T) *crowd {
	c := &crowd{scene: newScene(t, "a", nil), coordinator: roster.New(0)}
	for i := range 2 * manyServers {
		c.others = append(c.others, &roster.Beat{Server: ledger.Server{Node: fmt.Sprint("ps-", i)}})
	}
	c.led.Leader = "ps-0"
	c.play(2*time.Second, 0)
	return c
}

// play lets d pass while the last few servers are silent, and returns how many repeated heartbeats the host has received.
func (c *crowd) play(d time.Duration, silent int) (received int) {
	for end := c.now + d; c.now < end; {
		if c.Tick(true, c.now+tick); c.now%roster.BeatEvery != 0 {
			continue
		}
		c.coordinator.Observe(&c.said, c.now)
		for _, b := range c.others[:len(c.others)-silent] {
			if c.coordinator.Observe(b, c.now); c.NeedsRepeats() {
				c.hear(b)
				received++
			}
		}
		beacon := wire.Header{Kind: wire.News, Job: "j", Seq: c.led.N}
		if c.coordinator.Digest(c.now).Put(&beacon); !c.beaconsLost {
			c.Handle(wire.NewMessage(beacon, nil, nil), c.now)
		}
	}
	return received
}

func (c *crowd) silent() []string {
	return c.servers.Names(func(s *roster.Server) bool { return !s.Alive(c.now) })
}

func TestLateBeaconsCauseNoFlood(t *testing.T) {
	c := newCrowd(t)
	c.patience, c.lost = time.Hour, c.now // Other servers would run for coordinator first.
	c.beaconsLost = true
	if n := c.play(5*time.Second, 0); n != 0 || !slices.Equal(c.silent(), []string{"ps-0"}) {
		t.Errorf("it has received %d heartbeats, and %v count as silent", n, c.silent())
	}
	c.beaconsLost = false
	if n := c.play(time.Second, 0); n != 0 || c.silent() != nil {
		t.Errorf("with beacons again, it has received %d heartbeats, and %v count as silent", n, c.silent())
	}
	c.beaconsLost = true
	if c.play(reliesFor, 0); !c.NeedsRepeats() {
		t.Error("it relies on a coordinator that is gone")
	}
}

func TestOneFailureIsReadFromTheBeacon(t *testing.T) {
	c := newCrowd(t)
	if n := c.play(roster.SilentAfter+roster.BeatEvery, 1); n != 0 || !slices.Equal(c.silent(), []string{"ps-15"}) {
		t.Errorf("it has received %d heartbeats, and %v count as silent", n, c.silent())
	}
	if n := c.play(time.Second, 0); n != 0 || c.silent() != nil {
		t.Errorf("after the return, it has received %d heartbeats, and %v count as silent", n, c.silent())
	}
}

func TestLastingDifferencesAreRepaired(t *testing.T) {
	c := newCrowd(t)
	for seal := range uint32(12) { // The announcements are late, and the last one is lost.
		c.others[3].Files = roster.Files{{Part: part, Seal: 1 + seal}}
		if c.play(roster.BeatEvery, 0); c.NeedsRepeats() {
			t.Fatal("it subscribes while the rosters still change")
		}
	}
	if c.play(time.Second, 0); !slices.Equal(c.holders(part), []string{"ps-3"}) {
		t.Error("a lost change is not repaired")
	}
	if c.play(4500*time.Millisecond, 2); !slices.Equal(c.silent(), []string{"ps-14", "ps-15"}) || c.NeedsRepeats() {
		t.Errorf("after two failures, %v count as silent; subscribed: %t", c.silent(), c.NeedsRepeats())
	}
}

func TestListeningInVainIsBounded(t *testing.T) {
	c, received := newCrowd(t), 0
	for range 60 { // Only the coordinator hears this server.
		c.coordinator.Observe(&roster.Beat{Server: ledger.Server{Node: "far"}}, c.now)
		received += c.play(time.Second, 0)
	}
	if received < 60*10 || received > 60*40 || c.silent() != nil {
		t.Errorf("it has received %d heartbeats in a minute, and %v count as silent", received, c.silent())
	}
}

func TestCoordinatorWithoutDigestIsNotReliedOn(t *testing.T) {
	c := newCrowd(t)
	c.Handle(wire.NewMessage(wire.Header{Kind: wire.News, Job: "j", Seq: c.led.N}, nil, nil), c.now+confirmedFor)
	if !c.NeedsRepeats() {
		t.Error("it does not subscribe")
	}
}

func TestLateTickIsNoChange(t *testing.T) {
	c := newCrowd(t)
	c.outs = c.Tick(true, c.now+3*roster.BeatEvery)
	if !c.took(ToServers)[0].Repeats {
		t.Error("a busy server sends its unchanged heartbeat to all")
	}
}
