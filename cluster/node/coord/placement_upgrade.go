package coord

import (
	"fmt"
	"time"

	"tributary/cluster/roster"
	"tributary/round"
	"tributary/watch"
)

// Releases that do not know uneven checkpoints save an asynchronous job at other moments, so their shards and this
// release's would keep different batches. This coordinator therefore starts no timeline on such a server. An older
// coordinator starts none on a newer server; see [roster.Beat].

// tooOld reports whether server s, which may be nil, must be upgraded before it takes a shard of this job.
func (p *placement) tooOld(s *roster.Server) bool {
	return p.cfg.Closing.Who == round.Each && s != nil && !s.KnowsUneven
}

// toUpgrade returns the names of the live servers that are too old for this job.
func (p *placement) toUpgrade(now time.Duration) []string {
	return p.servers.Names(func(s *roster.Server) bool { return p.tooOld(s) && s.Alive(now) })
}

// onOldServers reports whether a server of the current placement is too old for the next timeline.
func (p *placement) onOldServers() bool {
	for _, o := range p.placed.Servers {
		if p.tooOld(p.servers.Get(o.Node)) {
			return true
		}
	}
	return false
}

// withUpgrade adds the servers that are too old to err, which says why the shards do not fit on the others.
func (p *placement) withUpgrade(err error, now time.Duration) error {
	if old := p.toUpgrade(now); len(old) > 0 {
		return fmt.Errorf("%w; %s must be upgraded for this asynchronous job", err, watch.List(old))
	}
	return err
}
