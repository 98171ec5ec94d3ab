package coord

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/server/place"
	"tributary/internal/server/roster"
	"tributary/measure"
)

// placement is the part of a coordinator that watches the servers, and chooses those that hold the shards and their
// backups.
type placement struct {
	*core
	store  *proposals
	shards *shardReports

	servers    *roster.Roster
	placed     ledger.Placement         // of the current timeline, or as submitted
	byNode     map[string]*placedServer // the servers in placed
	mixed      mixture
	reshard    int           // requested number of shards; 0: unchanged
	uncopied   time.Duration // since when a checkpoint has waited for a copy that no server is making; 0: none is waiting
	takeover   takeover
	replacedAt map[ledger.Server]time.Duration // the last message of each restarted server of this timeline
	stalls     int                             // failovers of stalled backups that this coordinator has applied

	// intactUntil is the time until which no server is known to be gone; see [placement.broken].
	intactUntil time.Duration

	// replaceable holds, for each unfit server of this timeline, since when others could have replaced it.
	replaceable map[string]time.Duration
	// sourcelessSince holds, by shard, since when no server has been left that could send the copy of its handover.
	sourcelessSince map[int]time.Duration
	handedOverAt    time.Duration // when this coordinator applied the latest handover
}

// placedServer is the process that a placement names on one node, with the shards that it owns.
type placedServer struct {
	process ledger.Server
	shards  []int
}

func newPlacement(c *core, store *proposals, shards *shardReports) *placement {
	return &placement{core: c, store: store, shards: shards, servers: roster.New(c.started)}
}

// adopt takes the servers of the shards from the decisions so far.
func (p *placement) adopt() {
	p.placed = p.led.Or(p.cfg.Owners)
	p.doubtServers()
	p.byNode = map[string]*placedServer{}
	for _, o := range p.placed.Servers {
		p.byNode[o.Node] = &placedServer{process: o}
	}
	for k := range p.placed.Owners {
		owner := p.byNode[p.owner(k)]
		owner.shards = append(owner.shards, k)
	}
}

// reset adopts the placement of a new timeline. A shard counts as heard when its server was.
func (p *placement) reset() {
	p.adopt()
	p.sourcelessSince = map[int]time.Duration{}
	p.replaceable = map[string]time.Duration{}
	p.replacedAt = map[ledger.Server]time.Duration{}
	for k := range p.shards.all {
		if owner := p.servers.Get(p.owner(k)); owner != nil {
			p.shards.markPresent(k, owner.Heard)
		}
	}
}

// applyBegin clears the request and the obstacle that the new timeline d settles.
func (p *placement) applyBegin(d *ledger.Decision) {
	if p.reshard == len(d.Owners) || p.led.Unevenness(p.led.Base).Split {
		p.reshard = 0
	}
	p.mixed = mixture{}
}

// delay extends the servers' timeouts and the wait for a copy by the excused time.
func (p *placement) delay(excused time.Duration) {
	p.servers.Delay(excused)
	for node := range p.replaceable {
		p.replaceable[node] += excused
	}
	if p.uncopied != 0 {
		p.postpone(&p.uncopied, excused)
	}
}

// requestShards sets the number of shards of the next timeline. With 0, the number stays as it is.
func (p *placement) requestShards(shards int) { p.reshard = shards }

// owner returns the name of the node that holds a shard, or "" if it is unknown.
func (p *placement) owner(shard int) string { return p.placed.Owner(shard).Node }

// owners returns the sorted names of the nodes that hold the given shards, omitting unknown ones.
func (p *placement) owners(shards []int) []string {
	var names []string
	for _, i := range shards {
		if name := p.owner(i); name != "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

var errNoServer = errors.New("no server is left that could take its shards")

// candidates returns the servers for a timeline with the given number of shards that starts from checkpoint from. They
// are alive, not leaving, and at most as many as the job allows.
func (p *placement) candidates(shards int, from ledger.CheckpointID, now time.Duration) []place.Node {
	same := p.led.Parts(from, p.cfg.Shards) == shards
	var nodes []place.Node
	for _, name := range p.servers.Staying(now) {
		if p.suspected(name, now) && !p.placed.Has(name) {
			continue // A failover has just taken it out.
		}
		s := p.servers.Get(name)
		nodes = append(nodes, place.Node{Name: name, Room: p.room(s, shards),
			Has: func(k int) bool { return same && s.Files.Has(ledger.Part{Cut: from, Shard: k}) }})
	}
	replicas := shards
	if p.cfg.Backups {
		replicas *= 2
	}
	nodes = p.withoutStandby(nodes, replicas)
	return place.Choose(p.cfg.Job, cmp.Or(p.cfg.Servers, len(nodes)), replicas, nodes, append(p.placed.Nodes(), p.placed.BackupNodes()...))
}

// withoutStandby returns the nodes that do not stand by, or all nodes if those are too few for the job or lack the room
// for the given number of replicas.
func (p *placement) withoutStandby(nodes []place.Node, replicas int) []place.Node {
	var active []place.Node
	room := 0
	for _, n := range nodes {
		if !p.servers.Get(n.Name).Is(roster.Standby) {
			active = append(active, n)
			room += n.Room
		}
	}
	if room < replicas || len(active) < p.cfg.Servers {
		return nodes
	}
	return active
}

// fitShards places the primaries of the given number of shards, preferring the servers that hold checkpoint from. It
// returns each shard's node, or an error if the shards do not fit.
func (p *placement) fitShards(shards int, from ledger.CheckpointID, now time.Duration) ([]string, error) {
	nodes := p.candidates(shards, from, now)
	if len(nodes) == 0 {
		return nil, errNoServer
	}
	sizes := slices.Repeat([]int{1}, shards)
	if p.cfg.Layout != nil {
		copy(sizes, p.cfg.Layout.ShardSizes(shards))
	}
	if owners := place.Refit(p.cfg.Job, sizes, nodes, p.placed.Nodes()); owners != nil {
		return owners, nil
	}
	var has []string
	for _, n := range nodes {
		has = append(has, fmt.Sprintf("%s has %s, room for %d", n.Name, measure.FormatBytes(p.servers.Get(n.Name).Memory), n.Room))
	}
	each := (shards + len(nodes) - 1) / len(nodes)
	err := fmt.Errorf("%d of its %d shards take about %s on a server, and %s",
		each, shards, measure.FormatBytes(p.cfg.Takes(each, shards)), strings.Join(has, "; "))
	return nil, err
}

// overfull reports whether a server that still has to load its shards lacks the memory for them.
func (p *placement) overfull() bool {
	held := map[string]int{}
	for _, node := range p.placed.Nodes() {
		held[node]++
	}
	return slices.ContainsFunc(p.placed.Servers, func(o ledger.Server) bool {
		s := p.servers.Get(o.Node)
		return s != nil && (p.led.Timeline == 0 || p.restarted(o)) && p.room(s, len(p.shards.all)) < held[o.Node]
	})
}

// room returns how many shards fit into server s's memory when the job is divided into the given number of shards.
func (p *placement) room(s *roster.Server, shards int) int {
	if s.Memory == 0 || p.cfg.Takes == nil {
		return shards
	}
	return sort.Search(shards, func(held int) bool { return p.cfg.Takes(held+1, shards) > s.Memory })
}

// begin returns a decision that starts a new timeline from a checkpoint. It returns nil while a shard's server is
// silent but not yet lost, or while shards that must be loaded fit on no server.
func (p *placement) begin(from ledger.CheckpointID, now time.Duration) *ledger.Decision {
	unheard := p.unheard(now)
	if slices.ContainsFunc(unheard, func(node string) bool { return !p.lost(node, now) }) {
		return nil
	}
	d := &ledger.Decision{Kind: ledger.Begin, Timeline: p.led.Timeline + 1, CutTimeline: from.Timeline, Step: from.Step}
	shards := cmp.Or(p.reshard, len(p.shards.all))
	split := p.led.Unevenness(from).Split
	if split {
		shards = p.led.Parts(from, p.cfg.Shards)
	}
	nodes, err := p.fitShards(shards, from, now)
	if err != nil {
		givenUp := func(o ledger.Server) bool { return p.lost(o.Node, now) }
		mustMove := slices.ContainsFunc(p.placed.Servers, givenUp) || p.overfull()
		if mustMove || split && shards != len(p.shards.all) {
			return nil
		}
		nodes = p.placed.Nodes()
	}
	owners := make([]ledger.Server, len(nodes))
	for k, node := range nodes {
		owners[k] = p.servers.Get(node).Server
		epoch := p.led.N + 1
		// The shards of a finished job may have been unloaded, so they restart with a new epoch.
		if len(nodes) == len(p.led.Owners) && owners[k] == p.led.Owner(k) && !p.led.Finished {
			epoch = p.led.Epochs[k]
		}
		d.Epochs = append(d.Epochs, epoch)
	}
	d.Placement = ledger.Place(owners)
	return d
}

// beginFirst returns the decision that starts the job's first timeline, or nil while it waits for servers.
func (p *placement) beginFirst(now time.Duration) *ledger.Decision {
	return p.withNumerics(p.addBackups(p.begin(ledger.CheckpointID{}, now), now))
}

// withNumerics sets this program's numerics version in the timeline decision d, if the timeline will train, and returns
// d. A timeline that only serves the model may run on servers of any version.
func (p *placement) withNumerics(d *ledger.Decision) *ledger.Decision {
	if d != nil && !d.Paused && !p.led.Finished {
		d.Numerics = p.cfg.Numerics
	}
	return d
}
