package coord

import (
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/server/roster"
)

// Each shard belongs on the two servers that it had when the timeline began. In place of an absent one, it keeps its
// present server or takes the emptiest. A machine that returns therefore fetches only its own replicas.

// lastCopyPatience is how long a server may take to announce a copy whose sources are all gone. It may have received the
// last piece just before.
const lastCopyPatience = 3 * time.Second

// canHandOver reports whether the job allows handovers.
func (p *placement) canHandOver() bool {
	return p.cfg.HandsOver && p.led.Home.Owners != nil
}

// allHeard reports whether all servers with replicas answer, and all others have had the time to do so.
func (p *placement) allHeard(now time.Duration) bool {
	return p.servers.Gathered(now) && !slices.ContainsFunc(p.led.Servers, func(o ledger.Server) bool { return !p.heard(o, now) })
}

// nextHandover returns the decision that brings shards closer to where they belong before the given step, or nil.
func (p *placement) nextHandover(step uint64, now time.Duration) *ledger.Decision {
	if !p.canHandOver() || !p.allHeard(now) || p.awaitsFailedServer(now) != "" || len(p.ownersThat(roster.Leaving)) > 0 {
		return nil
	}
	shards := p.misplaced()
	if len(shards) == 0 {
		return nil
	}
	plan := p.newPairing(now)
	for _, k := range shards {
		plan.improve(k)
	}
	return p.led.HandoverTo(ledger.PlaceWithBackups(plan.owners, plan.backups), step)
}

// misplaced returns the shards without a backup, followed by those that are not on their first servers.
func (p *placement) misplaced() []int {
	shards := p.unprotected()
	for k := range p.led.Owners {
		b, has := p.led.Backup(k)
		home, _ := p.led.Home.Backup(k)
		if has && (b.Node != home.Node || p.owner(k) != p.led.Home.Owner(k).Node) {
			shards = append(shards, k)
		}
	}
	return shards
}

// pairing is the placement that a handover leads to, while it is being chosen.
type pairing struct {
	from            *placement
	owners, backups []ledger.Server  // by shard
	candidates      []string         // the nodes that may get replicas
	replicas        map[string]int   // by node: its replicas before the handover, and those that it gets
	copyBytes       map[string]int64 // by node
}

func (p *placement) newPairing(now time.Duration) *pairing {
	x := &pairing{from: p, replicas: map[string]int{}, copyBytes: map[string]int64{}}
	for _, n := range p.candidates(len(p.shards.all), p.led.Newest(), now) {
		x.candidates = append(x.candidates, n.Name)
	}
	for k := range p.led.Owners {
		b, _ := p.led.Backup(k)
		x.owners = append(x.owners, p.led.Owner(k))
		x.backups = append(x.backups, b)
		x.replicas[p.owner(k)]++
		x.replicas[b.Node]++
	}
	return x
}

// improve gives shard k its best pair, if the servers have the memory for its copies. Otherwise a later handover does.
func (x *pairing) improve(k int) {
	present, best := nodesOf(x.from.led.Pair(k)), x.bestPair(k)
	involved := slices.Compact(slices.Sorted(slices.Values(slices.Concat(present, best))))
	lacksRoom := func(node string) bool { return !x.hasRoom(node, k) }
	if len(best) < 2 || slices.Equal(best, present) || slices.ContainsFunc(involved, lacksRoom) {
		return
	}
	for _, node := range involved {
		x.copyBytes[node] += x.from.shards.all[k].copyBytes
		if !x.holds(node, k) {
			x.replicas[node]++
		}
	}
	x.owners[k] = x.from.servers.Get(best[0]).Server
	x.backups[k] = x.from.servers.Get(best[1]).Server
}

// bestPair returns the nodes for the primary and the backup of shard k. One of them has a replica now, so that it
// needs no copy from another server.
func (x *pairing) bestPair(k int) (pair []string) {
	led := &x.from.led
	consider := func(nodes []string) {
		for _, node := range nodes {
			if len(pair) == 2 || slices.Contains(pair, node) || !slices.Contains(x.candidates, node) {
				continue
			}
			if x.holds(node, k) || (len(pair) == 0 || x.holds(pair[0], k)) && x.hasRoom(node, k) {
				pair = append(pair, node)
			}
		}
	}
	consider(nodesOf(led.Home.Pair(k)))
	consider(nodesOf(led.Pair(k)))
	if len(pair) < 2 {
		slices.SortStableFunc(x.candidates, func(a, b string) int { return x.replicas[a] - x.replicas[b] })
		consider(x.candidates)
	}
	return pair
}

// holds reports whether a node has a replica of shard k before the handover.
func (x *pairing) holds(node string, k int) bool {
	b, _ := x.from.led.Backup(k)
	return node == x.from.owner(k) || node == b.Node
}

// hasRoom reports whether a node has the memory for a replica and a copy of shard k, beside all others.
func (x *pairing) hasRoom(node string, k int) bool {
	p, replicas := x.from, x.replicas[node]
	if !x.holds(node, k) {
		replicas++
	}
	memory := p.servers.Get(node).Memory
	return memory == 0 || p.cfg.Takes == nil || p.cfg.Takes(replicas, len(x.owners))+x.copyBytes[node]+p.shards.all[k].copyBytes <= memory
}

func nodesOf(servers []ledger.Server) (nodes []string) {
	for _, o := range servers {
		nodes = append(nodes, o.Node)
	}
	return nodes
}

// applyHandover adopts the placement of a handover.
func (p *placement) applyHandover() {
	p.adopt()
	p.handedOverAt = p.awake
	clear(p.sourcelessSince)
}

// hasState reports whether the replica of shard k on server o is known to have the shard's state, so that it can
// continue alone. A primary runs only when its backup has loaded too.
func (p *placement) hasState(k int, o ledger.Server) bool {
	h := p.led.LastHandover
	if !h.Has(k) || p.shards.all[k].running {
		return true
	}
	s := p.servers.Get(o.Node)
	return s != nil && s.Server == o && s.Handover.Has(h.Decision, k)
}

// cannotGetState reports whether the replica of shard k on server o waits for a copy whose sources are all gone.
func (p *placement) cannotGetState(k int, o ledger.Server, gone func(ledger.Server) bool, now time.Duration) bool {
	remains := func(source ledger.Server) bool { return !gone(source) }
	if p.hasState(k, o) || slices.ContainsFunc(p.led.LastHandover.From.Pair(k), remains) {
		delete(p.sourcelessSince, k)
		return false
	}
	if _, known := p.sourcelessSince[k]; !known {
		p.sourcelessSince[k] = now
	}
	s := p.servers.Get(o.Node)
	return s != nil && s.Heard-max(p.sourcelessSince[k], p.excusedAt) > lastCopyPatience
}
