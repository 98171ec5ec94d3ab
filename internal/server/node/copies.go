package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"tributary/checkpoint"
	"tributary/internal/core/ledger"
	"tributary/internal/server/ctl"
	"tributary/internal/server/host"
	"tributary/internal/server/roster"
)

// listLocked schedules a listing of the job's checkpoint files. The listing runs in the background, because disks can
// be slow.
func (d *hostDriver) listLocked() {
	if d.relist = true; d.listing {
		return
	}
	d.listing = true
	d.work.Go(func() {
		for d.list() && ctl.Sleep(d.ctx, 10*time.Millisecond) { // the pause batches shards that save together
		}
	})
}

// list deletes obsolete checkpoint copies and reports the remaining files to the host. It returns false if no listing
// was requested or the host has stopped.
func (d *hostDriver) list() (wanted bool) {
	var led ledger.State
	var own []int // these shards remove their files themselves
	d.look(func(h *host.Host) {
		led, own, wanted = *h.Ledger(), h.Shards(), d.relist
		d.listing, d.relist = wanted, false
	})
	if !wanted {
		return false
	}
	var files roster.Files
	dir, kept := d.job.folder(), led.Kept()
	err := errors.Join(dir.DropCopies(&kept, func(k int) bool { return slices.Contains(own, k) }),
		dir.List(func(id ledger.CheckpointID) bool { return roster.Listed(id, &led) },
			func(p ledger.Part, seal uint32) { files = files.With(roster.File{Part: p, Seal: seal}) }))
	if err != nil {
		d.job.log.Debug("checkpoints not listed", "err", err)
	}
	low := d.job.lowOnDisk(&led, len(own), files)
	return d.call(func(h *host.Host, now time.Duration) []host.Out {
		h.SetLowDisk(low)
		return h.Listed(led.Timeline, files, now)
	})
}

// saved is called when a shard has written a checkpoint file. It schedules a listing, so that another server can copy
// the file.
func (d *hostDriver) saved() {
	if !d.job.node.opts.OneMachine {
		d.call(func(*host.Host, time.Duration) []host.Out { return []host.Out{{Kind: host.List}} })
	}
}

// fetch copies the checkpoint part p from the server named from, and reports the result to the host.
func (d *hostDriver) fetch(p ledger.Part, from string) {
	seal, err := d.job.folder().Receive(p, func(w io.WriterAt) error {
		return d.files.copy(d.ctx, watchedCopy{w, d.job, p.Shard}, p, from)
	})
	damaged := errors.Is(err, checkpoint.ErrCorrupt)
	if err != nil {
		err = fmt.Errorf("copy of part %d of the checkpoint at step %d from %s: %w", p.Shard, d.job.pipe.Progress(p.Cut.Step), from, err)
	} else {
		d.job.unwritten.succeeded(p.Shard)
	}
	if damaged {
		d.job.log.Error("damaged checkpoint copy rejected; trying the next server that has one", "err", err)
	}
	d.call(func(h *host.Host, now time.Duration) []host.Out {
		d.relist = d.listing // a listing in progress may have missed this file
		return h.Fetched(roster.File{Part: p, Seal: seal}, from, damaged, err, now)
	})
}

// bring asks the host to fetch the checkpoint part p if it is missing, and waits for the transfer. It returns nil if
// the file is in the job's folder, and otherwise the reason.
func (d *hostDriver) bring(ctx context.Context, p ledger.Part) (err error) {
	for {
		runs := d.call(func(h *host.Host, now time.Duration) (outs []host.Out) {
			outs, err = h.Bring(p, now)
			return outs
		})
		if runs && !errors.Is(err, host.ErrComing) {
			return err
		}
		if !ctl.Sleep(ctx, 10*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// firstOwner reports whether shard k was placed on this server when the job was submitted.
func (d *hostDriver) firstOwner(k int) bool {
	owners := d.job.rec.Owners
	return k < len(owners) && owners[k] == d.job.node.opts.Name
}

// load calls read to read the checkpoint part p for a starting shard. If the local file is missing or unreadable, it
// first fetches a copy from another server.
func (d *hostDriver) load(ctx context.Context, p ledger.Part, read func() error) error {
	for again := false; ; again = true {
		absent := d.bring(ctx, p)
		if absent != nil && !errors.Is(absent, host.ErrNowhere) && !errors.Is(absent, host.ErrDamaged) {
			return absent
		}
		err := read()
		if ctx.Err() != nil { // the file is not to blame
			return ctx.Err()
		}
		d.call(func(h *host.Host, now time.Duration) []host.Out {
			return h.Read(p, errors.Is(err, checkpoint.ErrCorrupt), err, now)
		})
		switch {
		case err == nil || absent == nil && again:
			return err
		case absent == nil:
			d.job.log.Warn("checkpoint not read; looking for a copy", "shard", p.Shard, "step", p.Cut.Step, "err", err)
		case errors.Is(err, checkpoint.ErrCorrupt):
			return err
		case errors.Is(absent, host.ErrDamaged):
			return fmt.Errorf("%w: %w", checkpoint.ErrCorrupt, absent)
		case errors.Is(err, checkpoint.ErrUnmarked) && !d.firstOwner(p.Shard): // Its folder need never have had the shard.
			return fmt.Errorf("%s has no copy of shard %d, and %w", d.job.dir, p.Shard, absent)
		default:
			return fmt.Errorf("%w; %w", err, absent)
		}
	}
}
