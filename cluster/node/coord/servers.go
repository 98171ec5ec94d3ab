package coord

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"tributary/cluster/place"
	"tributary/cluster/roster"
	"tributary/comm/wire"
	"tributary/ledger"
	"tributary/measure"
)

// fromServer records a server's heartbeat, and marks the shards that it owns as present.
func (c *Coordinator) fromServer(m *wire.Message, now time.Duration) {
	b, err := roster.Decode(&m.Header, m.Tail)
	succeeds := func(o ledger.Server) bool { return o.Node == b.Node && o.After(b.Server) }
	if err != nil || slices.ContainsFunc(c.placed.Servers, succeeds) {
		return
	}
	c.noteReplaced(b)
	c.servers.Observe(b, now)
	if b.Is(roster.Copying) {
		c.endCopyWait()
	}
	if b.Node == c.mixed.server {
		c.mixed = mixture{}
	}
	for k := range c.shards.all {
		if c.owner(k) == b.Node && !c.led.Finished {
			c.shards.markPresent(k, now)
		}
	}
}

// restarted reports whether the node of shard owner o now runs a newer process, which has lost o's in-memory state. It
// is false if that process can serve a finished job from disk.
func (c *Coordinator) restarted(o ledger.Server) bool {
	s := c.servers.Get(o.Node)
	return s != nil && s.After(o) && !(c.led.Finished && s.Is(roster.Reopens))
}

// lost reports whether the job has given up on a server: it has been silent for longer than the replacement timeout, or
// announced its exit and is gone.
func (c *Coordinator) lost(node string, now time.Duration) bool {
	s, silence := c.servers.Get(node), c.serverSilence(node, now)
	gone := !s.Alive(now) && c.servers.Gathered(now)
	exited := s != nil && s.Is(roster.Exits)
	return c.cfg.Replace > 0 && gone && (silence > c.cfg.Replace || exited)
}

// broken reports whether a shard has no replica left, because each of its servers has restarted or is lost. At the
// checkpoint of a stop, where a new timeline loses nothing, any restart counts: an amendment restarts all servers.
func (c *Coordinator) broken(now time.Duration) bool {
	gone := func(o ledger.Server) bool { return c.restarted(o) || c.lost(o.Node, now) }
	if !slices.ContainsFunc(c.placed.Servers, gone) {
		return false
	}
	if c.led.AtStop() && slices.ContainsFunc(c.placed.Servers, c.restarted) {
		return true
	}
	for k := range c.placed.Owners {
		if b, has := c.placed.Backup(k); gone(c.placed.Owner(k)) && (!has || gone(b)) {
			return true
		}
	}
	return false
}

// Unheard returns the names of the servers that run primaries or backups and have sent no recent heartbeat.
func (c *Coordinator) Unheard(now time.Duration) (nodes []string) { return c.unheard(now) }

// unheard implements [Coordinator.Unheard].
func (c *Coordinator) unheard(now time.Duration) (nodes []string) {
	for _, o := range c.placed.Servers {
		if !c.servers.Get(o.Node).Alive(now) {
			nodes = append(nodes, o.Node)
		}
	}
	return nodes
}

// ownersThat returns the names of the servers that run primaries or backups and whose latest heartbeat has flag f.
func (c *Coordinator) ownersThat(f roster.Flag) []string {
	return c.servers.Names(func(s *roster.Server) bool { return s.Is(f) && c.placed.Has(s.Node) })
}

var errNoServer = errors.New("no server is left that could take its shards")

// candidates returns the servers for a timeline with the given number of shards that starts from checkpoint from. They
// are alive, not leaving, and at most as many as the job allows.
func (c *Coordinator) candidates(shards int, from ledger.CheckpointID, now time.Duration) []place.Node {
	same := c.led.Parts(from, c.cfg.Shards) == shards
	var nodes []place.Node
	for _, name := range c.servers.Staying(now) {
		if c.suspected(name, now) && !c.placed.Has(name) {
			continue // A failover has just taken it out.
		}
		s := c.servers.Get(name)
		nodes = append(nodes, place.Node{Name: name, Room: c.room(s, shards),
			Has: func(k int) bool { return same && s.Files.Has(ledger.Part{Cut: from, Shard: k}) }})
	}
	replicas := shards
	if c.cfg.Backups {
		replicas *= 2
	}
	return place.Choose(c.cfg.Job, cmp.Or(c.cfg.Servers, len(nodes)), replicas, nodes, append(c.placed.Nodes(), c.placed.BackupNodes()...))
}

// fitShards places the primaries of the given number of shards, preferring the servers that hold checkpoint from. It
// returns each shard's node, or an error if the shards do not fit.
func (c *Coordinator) fitShards(shards int, from ledger.CheckpointID, now time.Duration) ([]string, error) {
	nodes := c.candidates(shards, from, now)
	if len(nodes) == 0 {
		return nil, errNoServer
	}
	if owners := place.Fit(c.cfg.Job, shards, nodes, c.placed.Nodes()); owners != nil {
		return owners, nil
	}
	var has []string
	for _, n := range nodes {
		has = append(has, fmt.Sprintf("%s has %s, room for %d", n.Name, measure.FormatBytes(c.servers.Get(n.Name).Memory), n.Room))
	}
	each := (shards + len(nodes) - 1) / len(nodes)
	return nil, fmt.Errorf("%d of its %d shards take about %s on a server, and %s", each, shards, measure.FormatBytes(c.cfg.Takes(each, shards)), strings.Join(has, "; "))
}

// overfull reports whether a server that still has to load its shards lacks the memory for them.
func (c *Coordinator) overfull() bool {
	held := map[string]int{}
	for _, node := range c.placed.Nodes() {
		held[node]++
	}
	return slices.ContainsFunc(c.placed.Servers, func(o ledger.Server) bool {
		s := c.servers.Get(o.Node)
		return s != nil && (c.led.Timeline == 0 || c.restarted(o)) && c.room(s, len(c.shards.all)) < held[o.Node]
	})
}

// room returns how many shards fit into server s's memory when the job is divided into the given number of shards.
func (c *Coordinator) room(s *roster.Server, shards int) int {
	if s.Memory == 0 || c.cfg.Takes == nil {
		return shards
	}
	return sort.Search(shards, func(held int) bool { return c.cfg.Takes(held+1, shards) > s.Memory })
}

// begin returns a decision that starts a new timeline from a checkpoint. It returns nil while a shard's server is
// silent but not yet lost, or while shards that must be loaded fit on no server.
func (c *Coordinator) begin(from ledger.CheckpointID, now time.Duration) *ledger.Decision {
	unheard := c.unheard(now)
	if slices.ContainsFunc(unheard, func(node string) bool { return !c.lost(node, now) }) {
		return nil
	}
	d := &ledger.Decision{Kind: ledger.Begin, Timeline: c.led.Timeline + 1, CutTimeline: from.Timeline, Step: from.Step}
	shards := cmp.Or(c.reshard, len(c.shards.all))
	split := c.led.Unevenness(from).Split
	if split {
		shards = c.led.Parts(from, c.cfg.Shards)
	}
	nodes, err := c.fitShards(shards, from, now)
	if err != nil {
		if len(unheard) > 0 || c.overfull() || split && shards != len(c.shards.all) {
			return nil
		}
		nodes = c.placed.Nodes()
	}
	owners := make([]ledger.Server, len(nodes))
	for k, node := range nodes {
		owners[k] = c.servers.Get(node).Server
		epoch := c.led.N + 1
		// The shards of a finished job may have been unloaded, so they restart with a new epoch.
		if len(nodes) == len(c.led.Owners) && owners[k] == c.led.Owner(k) && !c.led.Finished {
			epoch = c.led.Epochs[k]
		}
		d.Epochs = append(d.Epochs, epoch)
	}
	d.Placement = ledger.Place(owners)
	return d
}

// adoptPlacement takes the servers of the shards from the decisions so far.
func (c *Coordinator) adoptPlacement() { c.placed = c.led.Or(c.cfg.Owners) }

// resetPlacement adopts the placement of a new timeline. A shard counts as heard when its server was.
func (c *Coordinator) resetPlacement() {
	c.adoptPlacement()
	c.replacedAt = map[ledger.Server]time.Duration{}
	for k := range c.shards.all {
		if owner := c.servers.Get(c.owner(k)); owner != nil {
			c.shards.markPresent(k, owner.Heard)
		}
	}
}

// applyPlacement clears the request and the obstacle that the new timeline d settles.
func (c *Coordinator) applyPlacement(d *ledger.Decision) {
	if c.reshard == len(d.Owners) || c.led.Unevenness(c.led.Base).Split {
		c.reshard = 0
	}
	c.mixed = mixture{}
}

// requestShards sets the number of shards of the next timeline. With 0, the number stays as it is.
func (c *Coordinator) requestShards(shards int) { c.reshard = shards }

// touchOwner records that a message has arrived from the owner of a shard.
func (c *Coordinator) touchOwner(shard int, now time.Duration) {
	c.shards.markPresent(shard, now)
	c.servers.Touch(c.placed.Owner(shard), now)
}
