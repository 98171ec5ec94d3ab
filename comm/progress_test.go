package comm

import (
	"testing"
	"time"
)

func TestWhenASocketIsDead(t *testing.T) {
	const never = time.Hour
	queued, sent := sendQueue{waiting: true, backlog: true}, sendQueue{waiting: true}
	for _, c := range []struct {
		name            string
		state           sample
		up, down, pongs uint64 // per tick
		dead, stalled   time.Duration
	}{
		{name: "idle", down: 6, pongs: 1, dead: never},
		{name: "slow download", down: 2500, dead: never},
		{name: "slow upload", state: sample{sendQueue: queued, writing: true}, up: 2500, dead: never},
		{name: "slow upload from the system's buffer", state: sample{sendQueue: queued}, up: 2500, dead: never},
		{name: "half the least rate", down: 1000, dead: 2 * pingTimeout},
		{name: "cut link", state: sample{sendQueue: sent}, dead: pingTimeout, stalled: pingTimeout},
		{name: "frozen broker whose system acknowledges", state: sample{sendQueue: sent}, up: 9000, dead: pingTimeout},
		{name: "broker that sends but does not read", state: sample{sendQueue: queued, writing: true}, down: 9000,
			dead: stallTimeout, stalled: stallTimeout},
	} {
		var p progress
		var elapsed time.Duration
		c.state.pinging = true
		for dead := false; !dead && elapsed < never; elapsed += watchEvery {
			c.state.delivered += c.up
			c.state.received += c.down
			c.state.pongs += c.pongs
			dead = p.add(c.state)
		}
		if elapsed != c.dead || p.stalled != c.stalled {
			t.Errorf("%s: dead after %v and stalled for %v, want %v and %v", c.name, elapsed, p.stalled, c.dead, c.stalled)
		}
	}
}

func TestSilentBrokerIsNoStallOfTheLink(t *testing.T) {
	for _, c := range []struct {
		name                 string
		greetsEvery, longest time.Duration
	}{
		{"live broker", 2 * time.Second, pingTimeout},
		{"silent broker", time.Hour, probeTimeout - watchEvery},
		{"broker that returns before the bytes are sent again", 8 * time.Second, probeTimeout - watchEvery},
	} {
		var p progress
		var longest time.Duration
		for now := watchEvery; now <= pingTimeout; now += watchEvery {
			p.add(sample{sendQueue: sendQueue{waiting: true}, greetings: uint64(now / c.greetsEvery)})
			longest = max(longest, p.linkStalled)
		}
		if longest != c.longest {
			t.Errorf("%s: the link stalled for %v, want %v", c.name, longest, c.longest)
		}
	}
}
