package node

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"tributary/checkpoint"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/snapshot"
	"tributary/internal/server/host"
	"tributary/layout"
	"tributary/shard"
)

// checkpointStore stores the checkpoint files of this node's shards. [checkpoint.Dir] implements it.
type checkpointStore interface {
	Mark(shard int) error
	Create(shard int, id ledger.CheckpointID) (*checkpoint.Writer, error)
	Read(shard int, id ledger.CheckpointID, want func(checkpoint.Entry) bool, each func(snapshot.Section) error) error
	Drop(shard int, kept *ledger.Kept) error
	RemovePart(shard int, id ledger.CheckpointID) error
}

// drop removes the shard's obsolete checkpoint files in the background, because removing large files is slow. Running
// late is harmless, because it never touches checkpoints that are newer than kept.
func (d *shardDriver) drop(g *errgroup.Group, kept ledger.Kept) {
	g.Go(func() error {
		d.dropping.Lock() // concurrent calls would move the same file
		defer d.dropping.Unlock()
		if err := d.store.Drop(d.id, &kept); err != nil {
			d.job.log.Warn("old checkpoints not removed", "shard", d.id, "err", err)
		}
		return nil
	})
}

// withdraw removes the shard's file of checkpoint id in the background. The next write waits for that.
func (d *shardDriver) withdraw(g *errgroup.Group, id ledger.CheckpointID) {
	d.withdrawing.Add(1)
	g.Go(func() error {
		defer d.withdrawing.Done()
		if err := d.store.RemovePart(d.id, id); err != nil {
			d.job.log.Debug("unused checkpoint not removed", "shard", d.id, "err", err)
		}
		return nil
	})
}

// save writes a batch of the shard's part of a checkpoint in the background while training continues, and reports the
// result to the shard. The shard passes the next batch only after that.
func (d *shardDriver) save(ctx context.Context, g *errgroup.Group, x shard.Out) {
	first := len(d.rep.Shard().Ledger().Cuts) == 0 || d.unmarked
	g.Go(func() error {
		if !x.Continues {
			d.fileBytes = 0
		}
		d.fileBytes += sectionBytes(x.Sections)
		seal, err := d.write(&x, first)
		if err != nil || !x.More {
			d.file.Discard()
			d.file = nil
			d.work.end()
		}
		if err != nil {
			d.job.unwritten.failed(d.job.dir, d.id, withOverhead(d.fileBytes), err)
		} else {
			d.job.bytesMoved.Store(true)
		}
		id, more := x.Cut, x.More
		d.later(ctx, func() []shard.Out {
			if err == nil {
				d.unsaved = d.unsaved && more
				d.unmarked = false
				if more || d.rep.Peer() == "" { // The shard passes the last sections again if the other server has failed to write them.
					snapshot.Recycle(x.Sections)
				}
				return d.rep.CheckpointSaved(id, seal, d.now())
			}
			if !d.unsaved {
				d.unsaved = true
				d.job.log.Error("checkpoint not saved; retrying until the disk has room", "shard", d.id, "step", id.Step, "err", err)
			}
			return d.rep.CheckpointNotSaved(id, withoutTempName(err), d.now())
		})
		return nil
	})
}

// write adds the batch x to the shard's checkpoint file, which it creates for the first batch and completes after the
// last. first means that no load may have marked the folder. It returns the seal of a completed file.
func (d *shardDriver) write(x *shard.Out, first bool) (seal uint32, err error) {
	if !x.Continues {
		d.withdrawing.Wait()
		if d.file.Discard(); first {
			if err := d.store.Mark(d.id); err != nil {
				return 0, err
			}
		}
		d.fileSince = time.Now()
		if d.file, err = d.store.Create(d.id, x.Cut); err != nil {
			return 0, err
		}
	}
	if x.More {
		return 0, d.file.Add(x.Sections)
	}
	if err := d.file.Commit(x.Sections); err != nil {
		return 0, err
	}
	d.job.measures.wrote(time.Since(d.fileSince))
	d.job.unwritten.succeeded(d.id)
	d.host.saved()
	return d.file.Seal(), nil
}

// load reads checkpoint id, or the copy in memory of that name, in the background. It passes it to the shard in batches
// and reports the result. The shard retries after a failure unless the checkpoint is damaged. A repeated error is logged only once.
func (d *shardDriver) load(ctx context.Context, g *errgroup.Group, id ledger.CheckpointID, inMemory bool) {
	if d.endLoad != nil { // the shard has forgotten the sections of an earlier attempt
		d.endLoad()
	}
	ctx, d.endLoad = context.WithCancel(ctx)
	led := *d.rep.Shard().Ledger()
	d.unmarked = inMemory
	d.job.loads.Add(1)
	g.Go(func() error {
		b := &batcher{d: d, ctx: ctx, id: id}
		var err error
		if inMemory {
			err = d.readCopy(ctx, id, b.add)
		} else {
			err = d.read(ctx, id, &led, b.add)
		}
		d.job.loads.Add(-1)
		d.work.end()
		damaged := errors.Is(err, checkpoint.ErrCorrupt)
		d.later(ctx, func() []shard.Out {
			switch {
			case ctx.Err() != nil:
				return nil
			case err == nil:
				d.loadErr = ""
				return d.rep.CheckpointLoaded(id, b.sections, d.now())
			case d.loadErr != err.Error():
				d.loadErr = err.Error()
				d.job.log.Error("checkpoint not loaded", "shard", d.id, "step", id.Step, "damaged", damaged, "err", err)
			}
			if d.past { // the job must learn of this, and roll back if it can
				d.stop(errUnread)
			}
			return d.rep.CheckpointNotLoaded(id, damaged, err, d.now())
		})
		return nil
	})
}

// batcher passes the sections of a checkpoint to a shard's goroutine, one batch at a time.
type batcher struct {
	d        *shardDriver
	ctx      context.Context
	id       ledger.CheckpointID
	sections []snapshot.Section
	bytes    int
}

// add appends s to the batch. If the batch is then full, it waits until the shard has taken it.
func (b *batcher) add(s snapshot.Section) error {
	if b.sections, b.bytes = append(b.sections, s), b.bytes+4*len(s.F32)+len(s.Raw); b.bytes < protocol.BatchBytes {
		return nil
	}
	sections, taken := b.sections, make(chan struct{})
	b.sections, b.bytes = nil, 0
	b.d.later(b.ctx, func() []shard.Out {
		if b.ctx.Err() == nil {
			b.d.rep.CheckpointRead(b.id, sections)
			snapshot.Recycle(sections)
		}
		close(taken)
		return nil
	})
	select {
	case <-taken:
	case <-b.ctx.Done():
	}
	return b.ctx.Err()
}

// read calls each for the sections of checkpoint id that the shard needs. If the checkpoint was written with a
// different number of shards, they are in several files.
func (d *shardDriver) read(ctx context.Context, id ledger.CheckpointID, led *ledger.State, each func(snapshot.Section) error) (err error) {
	want := func(e checkpoint.Entry) bool { return d.needs(e.Name, layout.Range{Lo: e.Lo, Hi: e.Hi}) }
	for _, p := range host.Needs(led, id, d.id, d.job.pipe.Shards) {
		if id == (ledger.CheckpointID{}) {
			if err := d.job.keepFirst(ctx, p.Shard, len(led.Cuts)+len(led.Left) == 0); err != nil {
				return err
			}
		}
		read := func() error { return d.store.Read(p.Shard, id, want, each) }
		if d.past {
			err = read()
		} else {
			err = d.host.load(ctx, p, read)
		}
		if err != nil {
			return err
		}
	}
	return d.store.Mark(d.id)
}
