package coord

import (
	"slices"
	"time"

	"tributary/internal/core/ledger"
)

// A job gives up on an unfit server as it does on a silent one. But the unfit server still holds the steps since the
// latest checkpoint, so the timeout runs only while a rollback would get the job going again.

// trialsApart is the shortest such timeout. Servers try their disks every few seconds, so those that share a volume
// notice its failure and its repair at different times.
const trialsApart = 8 * time.Second

// unfitPatience returns how long the job waits for an unfit server that others could replace.
func (p *placement) unfitPatience() time.Duration { return max(p.cfg.Replace, trialsApart) }

// timeUnfit starts or cancels the timeout of each of the job's servers. mayRollBack is false while the job must keep
// the steps since its latest checkpoint.
func (p *placement) timeUnfit(mayRollBack bool, now time.Duration) {
	for _, o := range p.placed.Servers {
		if !mayRollBack || !p.unfit(o.Node, now) || p.replacementObstacle(now) != "" {
			delete(p.replaceable, o.Node)
		} else if _, runs := p.replaceable[o.Node]; !runs {
			p.replaceable[o.Node] = now
		}
	}
}

// unfitTooLong reports whether the timeout of an unfit server has expired.
func (p *placement) unfitTooLong(node string, now time.Duration) bool {
	since, runs := p.replaceable[node]
	return runs && now-since > p.unfitPatience() && p.unfit(node, now)
}

// replacementObstacle explains why the fit servers cannot continue the job from its latest checkpoint. It returns "" if
// they can.
func (p *placement) replacementObstacle(now time.Duration) string {
	from := p.led.Newest()
	switch _, err := p.fitShards(len(p.shards.all), from, now); {
	case err != nil:
		return err.Error()
	case p.cfg.Replace == 0:
		return "timeouts.replace is 0"
	case !p.cfg.Copies:
		return "all servers share its disk"
	case from == ledger.CheckpointID{} && !p.cfg.First: // The initial parameters come from the seed.
		return ""
	}
	fit := func(node string) bool { return !p.unfit(node, now) }
	for k := range p.led.Parts(from, p.cfg.Shards) {
		if !slices.ContainsFunc(p.holdersOf(from, k, now), fit) {
			return "the fit servers lack a part of the latest checkpoint"
		}
	}
	return ""
}
