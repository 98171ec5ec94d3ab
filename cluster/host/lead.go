package host

import (
	"cmp"
	"slices"
	"time"

	"tributary/cluster/place"
	"tributary/cluster/roster"
)

// A server that has heard no coordinator for long starts one, whose first proposal is its own lead.
// Two at a time do no harm: each number has one decision.
const (
	firstPatience = time.Second
	lastPatience  = 16 * time.Second
	apart         = 500 * time.Millisecond // between two candidates
	calmAfter     = time.Minute            // then patience is as at first
)

type election struct {
	leads    bool          // a coordinator runs here
	since    uint64        // the lead that stood when it started
	heard    time.Duration // a coordinator, last
	patience time.Duration
	began    time.Duration // the timeline, as far as this server heard
	lost     time.Duration // when another one last took its place
}

// Leader is the node that coordinates the job.
func (h *Host) Leader() string { return cmp.Or(h.led.Leader, h.cfg.Coordinator) }

// elect starts or stops the coordinator of this server.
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
		h.out(Out{Kind: Lead, Silent: h.servers.Silence(h.Leader(), h.now)})
	}
}

// handsOver reports whether this server leaves the lead to others, because it is leaving. It moves its
// shards first, and has a moment to store its curves.
func (h *Host) handsOver() bool {
	return h.flags&roster.Leaving != 0 && !(h.leads && (h.owns() || h.now-h.began < apart)) && len(h.others()) > 0
}

// myTurn reports whether the coordinator has been silent for so long that all servers which rank before
// this one have had their turn.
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
	return s != nil && s.Is(roster.Leaving) && !s.Is(roster.Leads)
}

// Deposed hears that the coordinator here has ended, because another one decides.
func (h *Host) Deposed(now time.Duration) []Out {
	h.enter(now)
	h.backOff()
	h.led.NoteMissing()
	return h.settle()
}

// backOff doubles the wait before the next try: else two servers that do not hear each other take
// turns for ever.
func (h *Host) backOff() {
	h.leads, h.heard, h.lost, h.patience = false, h.now, h.now, min(2*h.patience, lastPatience)
}
