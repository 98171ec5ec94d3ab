package coord

import (
	"slices"
	"time"

	"tributary/internal/server/roster"
)

// A move is a stop after which the job resumes automatically with its shards on other servers. Its workers stay, and no
// step is repeated.

// canMove reports whether the live servers that are not leaving have enough memory for the job's shards.
func (p *placement) canMove(now time.Duration) bool {
	_, err := p.fitShards(len(p.shards.all), p.led.Newest(), now)
	return err == nil
}

// movingOwners is [placement.ownersThat] without the servers that a failover is about to take out.
func (p *placement) movingOwners(f roster.Flag, now time.Duration) []string {
	if p.led.Backups != nil && !p.servers.Gathered(now) {
		return nil // The servers of the other replicas may not have been heard yet.
	}
	failsOver := func(node string) bool { return p.exitsByFailover(p.byNode[node].process, now) }
	return slices.DeleteFunc(p.ownersThat(f), failsOver)
}

// cannotMove explains why the job's shards cannot leave a server that is being drained. It returns "" if they can, or
// need not.
func (p *placement) cannotMove(now time.Duration) string {
	if len(p.ownersThat(roster.Leaving)) == 0 || !p.servers.Gathered(now) {
		return ""
	}
	if _, err := p.fitShards(len(p.shards.all), p.led.Newest(), now); err != nil {
		return err.Error()
	}
	return ""
}

// stranded reports whether a server that owns shards is about to exit, and no other server can take them.
func (p *placement) stranded(now time.Duration) bool {
	return len(p.ownersThat(roster.Exits)) > 0 && !p.canMove(now)
}

// moveDue reports whether a stopped, halted or finished job needs a new timeline to move its shards to other servers.
func (p *placement) moveDue(now time.Duration) bool {
	switch {
	case !p.led.AtStop() && !p.led.Finished && !p.led.Halted:
		return false
	case p.led.Moving:
		return !p.stranded(now)
	case p.led.Finished && len(p.ownersThat(roster.Exits)) > 0: // the server may only be restarting
		return false
	}
	return len(p.ownersThat(roster.Leaving)) > 0 && p.canMove(now)
}
