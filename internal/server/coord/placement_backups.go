package coord

import (
	"cmp"
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/internal/server/place"
)

// A repair gives shards new backups. Unless a handover can do that, it is a move, and the backups start with its timeline.

// fitBackups returns the node of each shard's backup, or "" where there is no room, if the primaries are on owners and
// the timeline starts from checkpoint from. It returns nil for a job without backups.
func (p *placement) fitBackups(owners []string, from ledger.CheckpointID, now time.Duration) []string {
	if !p.cfg.Backups {
		return nil
	}
	nodes := p.candidates(len(owners), from, now)
	// A primary that is on no candidate only stays because nothing fits, and a backup would exceed the job's servers.
	if slices.ContainsFunc(owners, func(owner string) bool {
		return !slices.ContainsFunc(nodes, func(n place.Node) bool { return n.Name == owner })
	}) {
		return nil
	}
	if p.cfg.StripeBackups {
		return place.StripedBackups(p.cfg.Job, owners, nodes)
	}
	return place.Backups(p.cfg.Job, owners, nodes)
}

// addBackups gives the shards of a new timeline their backups. A job that stays stopped or has finished needs none,
// because its checkpoint holds all of its state. It returns nil while a backup is missing and further servers may be heard.
func (p *placement) addBackups(d *ledger.Decision, now time.Duration) *ledger.Decision {
	if d == nil || !p.cfg.Backups {
		return d
	}
	d.Epochs = slices.Repeat([]uint64{p.led.N + 1}, len(d.Epochs)) // Both replicas start with a new shard.
	from := ledger.CheckpointID{Timeline: d.CutTimeline, Step: d.Step}
	if d.Paused || p.led.Finished && from == p.led.Newest() {
		return d
	}
	owners, backups := make([]ledger.Server, len(d.Owners)), make([]ledger.Server, len(d.Owners))
	for k := range owners {
		owners[k] = d.Owner(k)
	}
	for k, node := range p.fitBackups(d.Nodes(), from, now) {
		if node != "" {
			backups[k] = p.servers.Get(node).Server
		}
	}
	if slices.Contains(backups, ledger.Server{}) && !p.servers.Gathered(now) {
		return nil
	}
	d.Placement = ledger.PlaceWithBackups(owners, backups)
	return d
}

// unprotected returns the shards that have no backup in the current timeline.
func (p *placement) unprotected() (shards []int) {
	for k := range p.led.Owners {
		if _, has := p.led.Backup(k); !has {
			shards = append(shards, k)
		}
	}
	return shards
}

// repairObstacle explains why the shards without a backup cannot get one now. It returns "" if they can.
func (p *placement) repairObstacle(now time.Duration) string {
	if why := p.awaitsFailedServer(now); why != "" {
		return why
	}
	if !p.allHeard(now) {
		return "a server of the job does not answer"
	}
	from := p.led.Newest()
	owners, err := p.fitShards(len(p.shards.all), from, now)
	if err != nil {
		return err.Error()
	}
	backups := slices.DeleteFunc(p.fitBackups(owners, from, now), func(node string) bool { return node == "" })
	switch {
	case len(backups) > len(p.shards.all)-len(p.unprotected()):
	case len(p.candidates(len(p.shards.all), from, now)) < 2:
		return "no second server is available"
	default:
		return "the servers have no memory left for more"
	}
	return ""
}

// awaitsFailedServer explains why a repair still waits after the latest failover of this timeline, or returns "".
func (p *placement) awaitsFailedServer(now time.Duration) string {
	f := p.led.LastFailover
	switch {
	case f == nil || f.Timeline != p.led.Timeline:
	case f.Cause == ledger.Stalled:
		// The server is alive, and may stall again. Each further stall doubles the delay.
		delay := cmp.Or(p.cfg.Replace, stalledAfter) << min(max(p.stalls, 1)-1, 6)
		if now-max(p.takeover.at, p.started) < delay {
			return "a backup on " + f.Node + " stalled; new backups start " + watch.Span(delay.Seconds()) + " after that"
		}
	case p.servers.Get(f.Node) != nil && !p.suspected(f.Node, now), p.lost(f.Node, now):
	case p.cfg.Replace > 0 && p.servers.UnfitFor(f.Node, now) > p.cfg.Replace:
	case p.unfit(f.Node, now):
		return f.Node + " is unfit: " + p.servers.Get(f.Node).Trouble
	case p.cfg.Replace == 0:
		return "new backups start when " + f.Node + " is back"
	default:
		return "new backups start when " + f.Node + " is back, or on other servers after " + watch.Span(p.cfg.Replace.Seconds())
	}
	return ""
}
