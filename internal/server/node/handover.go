package node

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"tributary/checkpoint"
	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
	"tributary/internal/server/host"
)

// This file makes, fetches and loads the copies from which replicas restart in a handover. The host decides which ones
// a server needs, and for how long. A copy has the format of [checkpoint.Encode], with a checksum for each section.

var errNoCopy = errors.New("the server has no such copy of a shard")

// largeCopies is the size from which the memory of copies is returned to the system at once.
const largeCopies = 32 << 20

// shardCopies holds the copies of one job on this server. They count against its capacity.
type shardCopies struct {
	job *jobRun

	mu    sync.Mutex
	all   map[ledger.Part]*shardCopy // guarded by mu, as is freed
	freed int                        // bytes that were dropped since the server last had no copy
}

// shardCopy is a copy that the server has or awaits.
type shardCopy struct {
	needed context.Context // ends when the copy is dropped
	drop   context.CancelFunc
	whole  chan struct{} // closed when bytes is set
	bytes  []byte
}

// expect returns the copy p, and begins to await it if it is new.
func (s *shardCopies) expect(ctx context.Context, p ledger.Part) *shardCopy {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all[p] == nil {
		needed, drop := context.WithCancel(ctx)
		s.all[p] = &shardCopy{needed: needed, drop: drop, whole: make(chan struct{})}
	}
	return s.all[p]
}

// fill completes the copy p, unless it has been dropped.
func (s *shardCopies) fill(p ledger.Part, bytes []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.all[p]; c != nil && c.bytes == nil {
		c.bytes = bytes
		close(c.whole)
		s.count(len(bytes))
	}
}

func (s *shardCopies) count(bytes int) {
	s.job.states.Add(int64(bytes))
	s.job.node.states.Add(int64(bytes))
}

// get returns the bytes of the copy p, or nil if it is not complete.
func (s *shardCopies) get(p ledger.Part) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.all[p]; c != nil {
		return c.bytes
	}
	return nil
}

// readAt is like [checkpoint.Dir.ReadAt] for a copy.
func (s *shardCopies) readAt(p ledger.Part, buf []byte, at int64) (piece []byte, size int64, err error) {
	bytes := s.get(p)
	if at < 0 || at >= int64(len(bytes)) {
		return nil, 0, errNoCopy
	}
	rest := bytes[at:]
	return rest[:min(len(rest), len(buf))], int64(len(bytes)), nil
}

// drop frees the selected copies, and ends their transfers.
func (s *shardCopies) drop(selects func(ledger.Part) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for p, c := range s.all {
		if selects(p) {
			delete(s.all, p)
			c.drop()
			s.count(-len(c.bytes))
			s.freed += len(c.bytes)
		}
	}
	if len(s.all) == 0 && s.freed >= largeCopies {
		s.freed = 0
		go debug.FreeOSMemory()
	}
}

// handOverLocked stops the local replica of a shard, and tells the host when that has left the copy p. Without the copy,
// the server continues as a new process, so that no replica waits for it.
func (d *hostDriver) handOverLocked(p ledger.Part) {
	old, needed := d.shards[p.Shard], d.files.copies.expect(d.ctx, p).needed
	old.handedOver <- p
	old.cancel()
	d.work.Go(func() {
		<-old.ended
		d.call(func(h *host.Host, now time.Duration) []host.Out {
			if needed.Err() == nil && d.files.copies.get(p) == nil {
				d.job.log.Error("the replica has left no copy for its handover", "shard", p.Shard, "step", p.Cut.Step)
				return h.Failed(d.job.node.nextRun(), now)
			}
			return h.Copied(p, nil, now)
		})
	})
}

// leaveCopy copies the state of a replica that a handover has stopped.
func (d *shardDriver) leaveCopy() {
	select {
	case p := <-d.handedOver:
		if sections := d.rep.HandOver(p.Cut.Step, d.now()); sections != nil {
			d.host.files.copies.fill(p, checkpoint.Encode(sections))
		}
	default:
	}
}

// verifyCopy checks the checksums of a copy.
func verifyCopy(bytes []byte) error {
	return checkpoint.DecodeEach(bytes, func(s snapshot.Section) error {
		snapshot.Recycle([]snapshot.Section{s})
		return nil
	})
}

// fetchCopy downloads the copy p, and tells the host the result.
func (d *hostDriver) fetchCopy(ctx context.Context, p ledger.Part, from string) {
	began := time.Now()
	bytes, err := d.files.fetchCopy(ctx, p, from)
	switch {
	case err == nil:
		d.files.copies.fill(p, bytes)
		d.job.log.Info("the copy for a handover has arrived", "shard", p.Shard, "from", from, "bytes", len(bytes), "took", time.Since(began))
	case errors.Is(err, checkpoint.ErrCorrupt):
		d.job.log.Warn("the copy for a handover is damaged, and is fetched again", "shard", p.Shard, "from", from, "err", err)
	}
	d.call(func(h *host.Host, now time.Duration) []host.Out { return h.Copied(p, err, now) })
}

// readCopy waits until this server has the copy from which the replica starts, and calls each for its sections. A copy
// that was damaged in this server's memory ends the replica.
func (d *shardDriver) readCopy(ctx context.Context, id ledger.CheckpointID, each func(snapshot.Section) error) error {
	p := ledger.Part{Cut: id, Shard: d.id}
	var c *shardCopy
	d.host.look(func(*host.Host) { // The host drops the copy only together with this replica.
		if ctx.Err() == nil {
			c = d.host.files.copies.expect(d.host.ctx, p)
		}
	})
	if c == nil {
		return ctx.Err()
	}
	select {
	case <-c.whole:
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := checkpoint.DecodeEach(c.bytes, each); err != nil {
		d.stop(fmt.Errorf("the copy for the handover at step %d: %w", id.Step, err))
		return err
	}
	d.host.call(func(h *host.Host, now time.Duration) []host.Out { return h.CopyLoaded(p, now) })
	return nil
}
