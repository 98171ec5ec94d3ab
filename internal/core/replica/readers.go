package replica

import (
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/optim"
	"tributary/shard"
)

// A backup computes the same parameters as its primary. So the workers on its machine get them from there, and the
// aggregate takes the place of their download. The backup offers these workers in its acknowledgements, and an input
// says from which point of the stream on it serves them. What it sends them is safe, because the primary holds every
// input that the backup has, and handles it even if the backup fails.

// readers says which workers get their parameters from the backup.
type readers struct {
	offered wire.LocalReaders // the workers with ranks that read the backup's memory, according to its latest offer
	granted wire.LocalReaders // those of the primary's latest input of the kind localReaders
	served  []string          // those of the latest such input that the shard has handled
}

func (r *Replica) isNear(worker string) bool { return r.cfg.Near != nil && r.cfg.Near(worker) }

// offerReaders notes which workers the backup offers to serve.
func (r *Replica) offerReaders() {
	if !r.aggregates {
		return
	}
	var near []string
	for _, worker := range r.sh.Workers() {
		if r.isNear(worker) {
			near = append(near, worker)
		}
	}
	r.readers.offered = wire.NewLocalReaders(near)
}

// grantReaders leaves the offered workers to the backup, unless they read the primary's memory too.
func (r *Replica) grantReaders(now time.Duration) {
	if r.aggregates {
		far := slices.DeleteFunc(r.readers.offered.Workers(), r.isNear)
		r.announceReaders(wire.NewLocalReaders(far), now)
	}
}

// announceReaders makes an input of the workers that the backup serves from now on, if they have changed.
func (r *Replica) announceReaders(granted wire.LocalReaders, now time.Duration) {
	if granted != r.readers.granted {
		r.readers.granted = granted
		r.enqueue(r.stamped(input{kind: localReaders, text: granted.Names}, now))
	}
}

// setReaders handles an input of the kind localReaders.
func (r *Replica) setReaders(granted wire.LocalReaders) {
	r.readers.served = granted.Workers()
	r.sh.SetLocalReaders(r.readers.served)
}

// forReaders reports whether o carries parameters for training, or the notice that they were sent. A worker that gets
// the notice first takes the parameters for lost, so both must take the same route.
func forReaders(o *shard.Out) bool {
	return o.H.Kind == wire.Params && o.Stays || o.H.Kind == wire.Sent && o.H.Point == optim.Train
}

// sendToReaders performs the backup's part of the output o.
func (r *Replica) sendToReaders(o shard.Out) {
	if o.Kind == shard.ToWorker {
		if slices.Contains(r.readers.served, o.Worker) {
			r.outs = append(r.outs, o)
		}
		return
	}
	o.Kind = shard.ToWorker
	for _, o.Worker = range r.readers.served {
		if !slices.Contains(o.Except, o.Worker) {
			r.outs = append(r.outs, o)
		}
	}
}

// sendToOthers performs the primary's part of the output o.
func (r *Replica) sendToOthers(o shard.Out) {
	if o.Kind == shard.ToWorkers {
		o.Except = slices.Concat(o.Except, r.readers.served)
	} else if slices.Contains(r.readers.served, o.Worker) {
		return
	}
	r.outs = append(r.outs, o)
}
