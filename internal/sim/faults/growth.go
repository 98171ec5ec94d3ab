package faults

import (
	"time"

	"tributary/comm/wire"
)

// drawManyServers gives a few plans in a hundred 8 to 16 servers, and a shard for most of them.
func (p *Plan) drawManyServers(d *dice) {
	if !d.chance(0.03) {
		return
	}
	p.Servers, p.Shards, p.Chunk = d.pick(8, 16), d.pick(8, 16), 8
	p.Faults.ServerCrash *= time.Duration(p.Servers / 3) // Otherwise no step would commit while the faults last.
}

// shardSlots returns the largest number of shards that the job can ever have.
func (p *Plan) shardSlots() int { return max(maxShards, p.Shards) }

// meter measures what a run costs each process. It must not influence the run.
type meter interface {
	// charge attributes the work from now on to the named process, or to the simulation if the name is empty. It returns
	// the previous name.
	charge(process string) (previous string)
	// receive counts a message that has reached a process.
	receive(process string, m *wire.Message)
}

// charge calls the method of the run's meter, if it has one. Defer a second call with the result to end the charge.
func (w *world) charge(process string) (previous string) {
	if w.meter == nil {
		return ""
	}
	return w.meter.charge(process)
}
