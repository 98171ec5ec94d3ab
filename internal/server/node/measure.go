package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"tributary/comm"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/internal/server/metrics"
)

// Part holds a node's measurements of a job for which it runs shards or the coordinator.
type Part struct {
	Job     string
	Ended   time.Time       // zero while the job is running
	Status  *watch.Status   // nil unless the job is coordinated here
	Shards  []ShardStats    // this node's shards; empty if one does not respond in time
	Writes  metrics.Times   // durations of these shards' checkpoint writes
	Rounds  metrics.Times   // round durations of a federated job that is coordinated here
	Clients metrics.Clients // client counts of those rounds
}

// Parts returns the measurements of every job with a shard or coordinator on this node, sorted by name. It queries the
// jobs concurrently.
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
	p.Shards, _ = r.stats(ctx) // busy shards are omitted, as dead ones would be
	if cd := r.coordinator(); cd != nil && !cd.candidate.Load() {
		s := cd.status(ctx)
		p.Status = &s
		p.Rounds, p.Clients = cd.met.Rounds()
	}
	p.Ended, p.Writes = r.measures.read()
	return p
}

// measures records when a job ended and how long its checkpoint writes took on this node.
type measures struct {
	mu     sync.Mutex
	ended  time.Time // guarded by mu, as are all fields below
	writes metrics.Times
}

// noteEnd records the current time when led first shows that the job has finished, halted or stopped. It clears the
// time when the job runs again.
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

// Traffic counts the bytes that a process has received and sent, and the messages that it has dropped.
type Traffic struct {
	In, Out           uint64  // bytes, as they have travelled
	SavedIn, SavedOut uint64  // the further bytes that they would have been without lossless coding
	Dropped           *uint64 // messages lost because it was too slow; nil where that is not known
}

// Traffic returns the node's total traffic on its data and control connections, including direct connections from
// workers and to primaries.
func (n *Node) Traffic() Traffic {
	var t Traffic
	t.Dropped = new(uint64)
	var streams comm.Stats
	n.streams.AddTo(&streams)
	for _, s := range []comm.Stats{n.opts.Data.Stats(), n.opts.Control.Stats(), streams} {
		t.SavedIn += s.SavedIn
		t.SavedOut += s.SavedOut
		t.In += s.BytesIn
		t.Out += s.BytesOut
		*t.Dropped += s.Dropped
	}
	return t
}
