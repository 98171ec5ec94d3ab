package coord

import (
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/server/roster"
)

// handleBeat records a server's heartbeat, and marks the shards that it owns as present.
func (p *placement) handleBeat(m *wire.Message, now time.Duration) {
	b, err := roster.Decode(&m.Header, m.Tail)
	placed := p.byNode[m.Worker]
	if err != nil || placed != nil && placed.process.After(b.Server) {
		return
	}
	p.noteReplaced(b)
	if was := p.servers.Get(b.Node); was == nil || was.Server != b.Server || was.Flags != b.Flags {
		p.doubtServers()
	}
	p.servers.Observe(b, now)
	if b.Is(roster.Copying) {
		p.endCopyWait()
	}
	if b.Node == p.mixed.server {
		p.mixed = mixture{}
	}
	if placed != nil && !p.led.Finished {
		for _, k := range placed.shards {
			p.shards.markPresent(k, now)
		}
	}
}

// touchOwner records that a message has arrived from the owner of a shard.
func (p *placement) touchOwner(shard int, now time.Duration) {
	p.shards.markPresent(shard, now)
	p.servers.Touch(p.placed.Owner(shard), now)
}

// serverSilence returns the time since the last message of a node. For the node of the previous coordinator, that
// includes the time before this coordinator started.
func (p *placement) serverSilence(node string, now time.Duration) time.Duration {
	silence := p.servers.Silence(node, now)
	if p.servers.Get(node) == nil && node == p.store.former {
		silence += p.cfg.Silent
	}
	return silence
}

// heard reports whether process o itself has sent a message just now, and is fit.
func (p *placement) heard(o ledger.Server, now time.Duration) bool {
	s := p.servers.Get(o.Node)
	return s != nil && s.Server == o && now-s.Heard <= heardWithin && !s.Is(roster.Unfit)
}

// unheard implements [Coordinator.Unheard].
func (p *placement) unheard(now time.Duration) (nodes []string) {
	for _, o := range p.placed.Servers {
		if !p.servers.Get(o.Node).Alive(now) {
			nodes = append(nodes, o.Node)
		}
	}
	return nodes
}

// unfit reports whether a node is alive and reports that its disk or its link fails.
func (p *placement) unfit(node string, now time.Duration) bool {
	s := p.servers.Get(node)
	return s.Alive(now) && s.Is(roster.Unfit)
}

// restarted reports whether the node of shard owner o now runs a newer process, which has lost o's in-memory state. It
// is false if that process can serve a finished job from disk.
func (p *placement) restarted(o ledger.Server) bool {
	s := p.servers.Get(o.Node)
	return s != nil && s.After(o) && !(p.led.Finished && s.Is(roster.Reopens))
}

// lost reports whether the job has given up on a server: it has been silent or unfit for longer than the replacement
// timeout, or announced its exit and is gone.
func (p *placement) lost(node string, now time.Duration) bool {
	if p.unfitTooLong(node, now) {
		return true
	}
	s, silence := p.servers.Get(node), p.serverSilence(node, now)
	gone := !s.Alive(now) && p.servers.Gathered(now)
	exited := s != nil && s.Is(roster.Exits)
	return p.cfg.Replace > 0 && gone && (silence > p.cfg.Replace || exited)
}

// intactFor is how long the finding that no server is gone stays valid, unless a tick or a heartbeat ends it earlier.
// Examining all servers for each message would take time that grows with the square of their number.
const intactFor = 50 * time.Millisecond

// doubtServers makes the next call of [placement.broken] examine all servers.
func (p *placement) doubtServers() { p.intactUntil = 0 }

// broken reports whether a shard has lost its state, because each server that had it has restarted or is lost. At the
// checkpoint of a stop, where a new timeline loses nothing, any restart counts: an amendment restarts all servers.
// A lost server may have returned during a pause of the coordinator, which therefore reads its heartbeats first.
func (p *placement) broken(now time.Duration) bool {
	if now < p.intactUntil {
		return false
	}
	gone := func(o ledger.Server) bool { return p.restarted(o) || p.lost(o.Node, now) && !p.catchesUp(now) }
	if !slices.ContainsFunc(p.placed.Servers, gone) {
		p.intactUntil = now + intactFor
		return false
	}
	if p.led.AtStop() && slices.ContainsFunc(p.placed.Servers, p.restarted) {
		return true
	}
	for k := range p.placed.Owners {
		left := slices.DeleteFunc(p.placed.Pair(k), gone)
		if len(left) == 0 || len(left) == 1 && p.cannotGetState(k, left[0], gone, now) {
			return true
		}
	}
	return false
}

// ownersThat returns the names of the servers that run primaries or backups and whose latest heartbeat has flag f.
func (p *placement) ownersThat(f roster.Flag) []string {
	return p.servers.Names(func(s *roster.Server) bool { return s.Is(f) && p.placed.Has(s.Node) })
}

// mixture records that no timeline can start because the job's servers run incompatible versions.
type mixture struct {
	server string // a server that is incompatible with this one; empty: none
	why    string
	since  time.Duration
}

// noteMixed implements [Coordinator.Mixed].
func (p *placement) noteMixed(server string, why error, now time.Duration) {
	if p.mixed.server == "" {
		p.mixed.since = now
		p.note("the job waits for an upgrade: %v", why)
	}
	p.mixed.server = server
	p.mixed.why = why.Error()
}
