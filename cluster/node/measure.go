package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"tributary/cluster/node/metrics"
	"tributary/comm"
	"tributary/ledger"
	"tributary/watch"
)

// Part is what a node can tell of a job that it has a part of.
type Part struct {
	Job     string
	Ended   time.Time       // zero while the job goes on
	Status  *watch.Status   // nil unless the job is coordinated here
	Shards  []ShardStats    // of this node; none that does not answer in time
	Writes  metrics.Times   // of checkpoints of these shards
	Rounds  metrics.Times   // of a federated job that is coordinated here
	Clients metrics.Clients // of those rounds
}

// Parts says how the jobs of this node stand, by name. Shards are asked side by side.
func (n *Node) Parts(ctx context.Context) []Part {
	runs := slices.DeleteFunc(n.runs(), func(r *jobRun) bool { return !r.hasPart() })
	parts := make([]Part, len(runs))
	var wg sync.WaitGroup
	for i, r := range runs {
		wg.Go(func() { parts[i] = r.part(ctx) })
	}
	wg.Wait()
	return parts
}

func (r *jobRun) part(ctx context.Context) Part {
	p := Part{Job: r.rec.Name}
	p.Shards, _ = r.stats(ctx) // one that is busy is left out, as it would be if it were dead
	if cd := r.coordinator(); cd != nil && !cd.candidate.Load() {
		s := cd.status(ctx)
		p.Status = &s
		p.Rounds, p.Clients = cd.met.Rounds()
	}
	p.Ended, p.Writes = r.measures.read()
	return p
}

// measures are what a job's parts on this node say of it beside their statistics.
type measures struct {
	mu     sync.Mutex
	ended  time.Time // guarded by mu, as everything below
	writes metrics.Times
}

// noteEnd takes note of when the job ended, and that it goes on again.
func (m *measures) noteEnd(led *ledger.State) {
	over := led.Finished || led.Halted || led.AtStop() && !led.Moving
	m.mu.Lock()
	defer m.mu.Unlock()
	if !over {
		m.ended = time.Time{}
	} else if m.ended.IsZero() {
		m.ended = time.Now()
	}
}

func (m *measures) wrote(took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.writes.Add(took, 1)
}

func (m *measures) read() (ended time.Time, writes metrics.Times) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ended, m.writes
}

// Traffic is what a process and others sent each other.
type Traffic struct {
	In, Out uint64  // bytes
	Dropped *uint64 // messages lost because it was too slow; nil where that is not known
}

// Traffic is that of both connections, and of workers that come without the broker.
func (n *Node) Traffic() Traffic {
	var t Traffic
	t.Dropped = new(uint64)
	for _, c := range []comm.Conn{n.opts.Data, n.opts.Control} {
		s := c.Stats()
		t.In += s.BytesIn
		t.Out += s.BytesOut
		*t.Dropped += s.Dropped
	}
	return t
}
