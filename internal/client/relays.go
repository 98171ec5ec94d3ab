package client

import "tributary/comm"

// relays chooses the servers that carry the messages of large nodes. It implements [peers.Relays].
type relays struct{ *core }

// Choose prefers a server on this machine, through which a message crosses the network once. Without one, it spreads
// the nodes over all servers that the worker reaches.
func (r relays) Choose(node int) (shard int, ok bool) {
	var local, all []int
	seen := map[int]bool{}
	for k, owner := range r.led.Owners {
		if seen[int(owner)] {
			continue
		}
		connected, isLocal := r.reach(k)
		if connected {
			seen[int(owner)] = true
			all = append(all, k)
		}
		if isLocal {
			local = append(local, k)
		}
	}
	if len(local) > 0 {
		all = local
	}
	if len(all) == 0 {
		return 0, false
	}
	return all[node%len(all)], true
}

// Reaches reports whether the worker has a direct connection to the server of a shard.
func (r relays) Reaches(shard int) bool {
	connected, _ := r.reach(shard)
	return connected
}

func (r relays) reach(shard int) (connected, local bool) {
	if r.cfg.Reaches == nil || shard < 0 || shard >= len(r.ranges) {
		return false, false
	}
	return r.cfg.Reaches(shard)
}

// reaches implements [SessionConfig.Reaches].
func (w *Worker) reaches(shard int) (connected, local bool) {
	router, ok := w.opts.Conn.(interface {
		Reaches(subject string) (connected, local bool)
	})
	if !ok {
		return false, false
	}
	return router.Reaches(comm.ShardSubject(w.opts.Job, shard, w.opts.Worker))
}
