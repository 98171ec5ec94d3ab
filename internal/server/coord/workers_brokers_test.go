package coord

import (
	"slices"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
)

// beatThrough returns a function that sends a heartbeat of the named worker through an uplink, also to a later coordinator.
func (o *office) beatThrough(name string, uplink wire.Uplink) func() {
	w := o.c.workers.byName[name]
	h := wire.Header{Kind: wire.Beat, Worker: name, Incarnation: w.inc, Seq: w.nonce, Text: protocol.OwnVersions().String()}
	uplink.Put(&h)
	return func() { o.hear(h, nil) }
}

// serverThrough returns a function that sends a heartbeat of ps-1 through the named broker.
func (o *office) serverThrough(broker string) func() {
	h, tail := beat1.Encode("job")
	h.Broker = broker
	return func() { o.hear(h, tail) }
}

// timeUntilRanksLeave repeats the heartbeats until worker b has no rank, and returns how long that has taken.
func (o *office) timeUntilRanksLeave(heartbeats ...func()) time.Duration {
	o.t.Helper()
	began := o.now
	for slices.ContainsFunc(o.c.led.Ranks, func(m ledger.Member) bool { return m.Worker == "b" }) && o.now-began < time.Minute {
		for _, send := range heartbeats {
			send()
		}
		o.tick(50 * time.Millisecond)
	}
	return (o.now - began).Truncate(100 * time.Millisecond)
}

func TestWorkerGetsTimeToLeaveASilentBroker(t *testing.T) {
	local, remote := wire.Uplink{Broker: "x"}, wire.Uplink{Broker: "x", Remote: true}
	for _, c := range []struct {
		what          string
		b             wire.Uplink
		other, server string // the brokers of worker a and of a server
		want          time.Duration
	}{
		{"its broker is silent", remote, "y", "y", brokerMove},
		{"it has failed with its broker", local, "y", "y", timeout},
		{"another worker uses its broker", remote, "x", "y", timeout},
		{"a server uses its broker", remote, "y", "x", timeout},
		{"it names no broker", wire.Uplink{}, "y", "y", timeout},
	} {
		o := running(t, nil)
		o.beatThrough("b", c.b)()
		if got := o.timeUntilRanksLeave(o.beatThrough("a", wire.Uplink{Broker: c.other}), o.serverThrough(c.server)); got != c.want {
			t.Errorf("%s: the worker loses its ranks after %v, want %v", c.what, got, c.want)
		}
	}
}

func TestBeaconNamesABrokerThatOtherMachinesUse(t *testing.T) {
	for uplink, want := range map[wire.Uplink]wire.SharedBroker{
		{Broker: "x", Remote: true}: {Name: "x", Remote: 2},
		{Broker: "x"}:               {},
		{Broker: "y", Remote: true}: {},
	} {
		o := running(t, func(c *Config) { c.Node = "ps-1" })
		o.serverThrough("x")()
		o.beatThrough("a", wire.Uplink{Broker: "z", Remote: true})()
		o.beatThrough("b", uplink)()
		o.tick(time.Second)
		beacons := o.said(ToAll, wire.News)
		if got := wire.SharedBrokerOf(&beacons[len(beacons)-1]); got != want {
			t.Errorf("%+v: the beacon says %+v, want %+v", uplink, got, want)
		}
	}
}

func TestSuccessorWaitsForTheRestOfTheTimeout(t *testing.T) {
	const silent = 700 * time.Millisecond
	for _, c := range []struct {
		what   string
		silent time.Duration
		former wire.SharedBroker
		server string // the broker of a server
		want   time.Duration
	}{
		{"the rest", silent, wire.SharedBroker{}, "y", timeout - silent},
		{"at least half", 5 * time.Second, wire.SharedBroker{}, "y", timeout / 2},
		{"no coordinator was silent", 0, wire.SharedBroker{}, "y", 2 * timeout},
		{"its broker is silent too", silent, wire.SharedBroker{Name: "x", Remote: 2}, "y", brokerMove - silent},
		{"its broker works", silent, wire.SharedBroker{Name: "x", Remote: 2}, "x", timeout - silent},
		{"its broker's clients have moved", silent, wire.SharedBroker{Name: "x", Remote: 1}, "y", timeout - silent},
	} {
		o := running(t, nil)
		a := o.beatThrough("a", wire.Uplink{Broker: "y", Remote: true})
		o.c.cfg.Silent, o.c.cfg.FormerBroker = c.silent, c.former
		o.restart()
		if got := o.timeUntilRanksLeave(a, o.serverThrough(c.server)); got != c.want {
			t.Errorf("%s: the ranks move after %v, want %v", c.what, got, c.want)
		}
	}
}

// Workers that start anew have other names. The first of them must not get all ranks.
func TestSuccessorWaitsForWorkersThatRestart(t *testing.T) {
	o := running(t, nil)
	o.c.cfg.Silent = time.Second
	o.restart()
	o.join("c", 3)
	if got := o.timeUntilRanksLeave(func() { o.beat("c") }); got != 2*timeout {
		t.Errorf("the ranks move after %v", got)
	}
}
