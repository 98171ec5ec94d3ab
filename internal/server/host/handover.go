package host

import (
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
)

// After a handover, both former servers of a shard keep a copy of its state in memory, so that either may fail. A server
// that is new in the pair fetches one of these. Heartbeats say which copies a server lacks, so that no coordinator
// promotes a replica without a state, and the other servers know when to free their copies.

const (
	// copiesAtOnce limits the concurrent fetches, so that the first copies are complete early.
	copiesAtOnce = 3
	// A failed fetch is repeated after firstCopyPause, because its source may only lack the decision. The pause doubles up
	// to lastCopyPause.
	firstCopyPause = 20 * time.Millisecond
	lastCopyPause  = 500 * time.Millisecond
)

// handover is a server's part in the latest handover of the timeline.
type handover struct {
	decision uint64        // 0 if there was none
	self     ledger.Server // the process to which the copies belong
	copies   []*shardCopy  // in the order of their shards
}

// shardCopy tracks a copy of a shard's state until the server frees it.
type shardCopy struct {
	part     ledger.Part
	sources  []ledger.Server // the shard's former servers
	state    copyState
	loaded   bool // The local replica no longer needs the copy.
	failures int
	retryAt  time.Duration
}

type copyState uint8

const (
	copyMissing  copyState = iota
	copyMaking             // The local replica is leaving it.
	copyFetching           // Another server is sending it.
	copyHeld
)

// followHandover stops the replicas that a new handover replaces, and lists the copies that this server needs.
func (h *Host) followHandover() {
	last := h.led.LastHandover
	if last != nil && last.Decision == h.handover.decision && h.cfg.Self == h.handover.self {
		return
	}
	h.dropCopies(func(*shardCopy) bool { return true })
	h.handover = handover{}
	if last == nil {
		return
	}
	h.handover = handover{decision: last.Decision, self: h.cfg.Self}
	id := ledger.CheckpointID{Timeline: h.led.Timeline, Step: last.Step}
	for _, k := range last.Shards {
		c := &shardCopy{part: ledger.Part{Cut: id, Shard: k}, sources: last.From.Pair(k)}
		_, runs := h.shards[k]
		delete(h.shards, k)
		switch {
		case runs && slices.Contains(c.sources, h.cfg.Self):
			c.state = copyMaking
			h.out(Out{Kind: HandOver, Shard: k, Part: c.part})
		case runs: // This server has missed the failover that removed its replica.
			h.out(Out{Kind: Stop, Shard: k})
		}
		if c.state == copyMaking || slices.Contains(h.led.Pair(k), h.cfg.Self) {
			h.handover.copies = append(h.handover.copies, c)
		}
	}
}

// tendCopies frees the copies that no replica needs any more, and fetches the missing ones.
func (h *Host) tendCopies() {
	h.dropCopies(h.isNeedless)
	fetching := 0
	for _, c := range h.handover.copies {
		if c.state == copyFetching {
			fetching++
		}
	}
	for _, c := range h.handover.copies {
		if c.state == copyMissing && fetching < copiesAtOnce && h.now >= c.retryAt {
			fetching++
			c.state = copyFetching
			h.out(Out{Kind: FetchCopy, Shard: c.part.Shard, Part: c.part, From: h.sourceOf(c)})
		}
	}
}

// sourceOf returns the node from which to fetch a copy. The sources take turns, and live ones have priority.
func (h *Host) sourceOf(c *shardCopy) string {
	sources := slices.DeleteFunc(slices.Clone(c.sources), func(o ledger.Server) bool { return !h.Hears(o.Node) })
	if len(sources) == 0 {
		sources = c.sources
	}
	return sources[(c.part.Shard+c.failures)%len(sources)].Node
}

// isNeedless reports whether no replica of the shard can still need this server's copy.
func (h *Host) isNeedless(c *shardCopy) bool {
	needs := func(o ledger.Server) bool {
		if o == h.cfg.Self {
			return !c.loaded
		}
		s := h.servers.Get(o.Node)
		has := s != nil && s.Server == o && s.Handover.Has(h.handover.decision, c.part.Shard)
		return !has && slices.Contains(c.sources, h.cfg.Self)
	}
	return !slices.ContainsFunc(h.led.Pair(c.part.Shard), needs)
}

func (h *Host) dropCopies(drops func(*shardCopy) bool) {
	h.handover.copies = slices.DeleteFunc(h.handover.copies, func(c *shardCopy) bool {
		if !drops(c) {
			return false
		}
		h.out(Out{Kind: DropCopy, Shard: c.part.Shard, Part: c.part})
		return true
	})
}

// Copied gives the host the result of a [HandOver] or a [FetchCopy]. The host repeats a fetch that has failed.
func (h *Host) Copied(p ledger.Part, err error, now time.Duration) []Out {
	h.enter(now)
	switch c := h.handover.find(p); {
	case c == nil:
	case err == nil:
		c.state = copyHeld
	default:
		c.state = copyMissing
		c.retryAt = now + min(firstCopyPause<<min(c.failures, 8), lastCopyPause)
		c.failures++
	}
	return h.settle()
}

// CopyLoaded tells the host that the local replica has loaded the copy p.
func (h *Host) CopyLoaded(p ledger.Part, now time.Duration) []Out {
	h.enter(now)
	if c := h.handover.find(p); c != nil {
		c.loaded = true
	}
	return h.settle()
}

func (o *handover) find(p ledger.Part) *shardCopy {
	if i := slices.IndexFunc(o.copies, func(c *shardCopy) bool { return c.part == p }); i >= 0 {
		return o.copies[i]
	}
	return nil
}

// underway reports whether the server holds or awaits a copy.
func (o *handover) underway() bool { return len(o.copies) > 0 }

// progress returns what the server's heartbeats say about its copies.
func (o *handover) progress() wire.HandoverProgress {
	var lacking []byte
	for _, c := range o.copies {
		if k := c.part.Shard; c.state != copyHeld {
			lacking = append(lacking, make([]byte, k/8+1-len(lacking))...)
			lacking[k/8] |= 1 << (k % 8)
		}
	}
	return wire.HandoverProgress{Decision: o.decision, Lacking: string(lacking)}
}
