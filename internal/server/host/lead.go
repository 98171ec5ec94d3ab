package host

import (
	"cmp"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/server/place"
	"tributary/internal/server/roster"
)

// A server that has received nothing from a coordinator within its election timeout (its patience) starts a
// coordinator, which first proposes itself as leader. Two concurrent coordinators are harmless, because the store
// accepts only one decision for each sequence number.
const (
	firstPatience = time.Second
	lastPatience  = 16 * time.Second
	apart         = 500 * time.Millisecond // delay between successive candidates
	calmAfter     = time.Minute            // after this time without a lost election, the timeout is reset
)

type election struct {
	leads    bool              // a coordinator runs on this server
	since    uint64            // the ledger's LeadAt when the local coordinator started
	heard    time.Duration     // when a coordinator's last message arrived
	broker   wire.SharedBroker // from its last beacon
	patience time.Duration
	began    time.Duration // when this server learned of the current timeline, or of its latest failover
	lost     time.Duration // when another coordinator last replaced the local one
}

// Leader returns the name of the node that coordinates the job.
func (h *Host) Leader() string { return cmp.Or(h.led.Leader, h.cfg.Coordinator) }

// observeBroker remembers the broker that the coordinator's message m names, if m is a beacon.
func (h *Host) observeBroker(m *wire.Message) {
	if len(m.Tail) == 0 {
		h.broker = wire.SharedBrokerOf(&m.Header)
	}
}

// elect starts a coordinator on this server if it is the leader or it is its turn to run, and stops one that was
// replaced or is handing over.
func (h *Host) elect() {
	named := h.Leader() == h.cfg.Self.Node
	switch {
	case h.leads && !named && h.led.LeadAt > h.since:
		h.out(Out{Kind: Resign})
		h.backOff()
	case h.handsOver():
		if h.leads {
			h.leads = false
			h.out(Out{Kind: Resign})
		}
	case h.leads:
	case named && (h.lost == 0 || h.now-h.lost > firstPatience) || !named && h.myTurn():
		h.leads, h.since = true, h.led.LeadAt
		h.out(Out{Kind: Lead, Silent: h.servers.Silence(h.Leader(), h.now), Broker: h.broker})
	}
}

// handsOver reports whether this server should let another one coordinate, because it is unfit or leaving. A leaving
// coordinator first moves its shards, and gets a moment to store its metrics.
func (h *Host) handsOver() bool {
	leaves := h.flags&roster.Leaving != 0 && !(h.leads && (h.owns() || h.now-h.began < apart))
	return (leaves || h.unfit != "") && len(h.others()) > 0
}

// myTurn reports whether this server should run for coordinator: the current one has been silent for so long that all
// higher-ranked servers have had their turn.
func (h *Host) myTurn() bool {
	if h.cfg.OneMachine || h.led.Finished && h.now >= h.calls && !h.vacant() || !h.needed() {
		return false
	}
	if h.now-h.lost > calmAfter {
		h.patience = firstPatience
	}
	wait := h.patience
	if h.vacant() {
		wait -= firstPatience
	}
	if h.now-h.heard < wait {
		return false
	}
	rivals := slices.DeleteFunc(h.others(), func(node string) bool { return node == h.Leader() })
	rank := slices.Index(place.Ranked(h.cfg.Job, place.Coordinator, append(rivals, h.cfg.Self.Node)), h.cfg.Self.Node)
	return h.now-h.heard >= wait+time.Duration(rank)*apart
}

// vacant reports whether the coordinator has resigned.
func (h *Host) vacant() bool {
	s := h.servers.Get(h.Leader())
	return s != nil && s.Is(roster.Leaving|roster.Unfit) && !s.Is(roster.Leads)
}

// Deposed notifies the host that the local coordinator has exited because another one took over.
func (h *Host) Deposed(now time.Duration) []Out {
	h.enter(now)
	h.backOff()
	h.led.NoteMissing()
	return h.settle()
}

// backOff records a lost leadership and doubles the election timeout. Otherwise two servers that cannot reach each
// other would replace each other forever.
func (h *Host) backOff() {
	h.leads, h.heard, h.lost, h.patience = false, h.now, h.now, min(2*h.patience, lastPatience)
}
