package replica

import (
	"fmt"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
	"tributary/shard"
)

// Both replicas read and write their own checkpoint files. A shard asks for one read or write at a time, so both count
// them alike. The backup reports its result in every acknowledgement, and the primary makes one input of both results.

// disk is the state of the shard's latest read or write.
type disk struct {
	n     uint64 // its number, from 1
	open  bool   // the shard has not been given its result
	given bool   // the result has become an input
	loads bool
	id    ledger.CheckpointID

	own, backup wire.DiskResult
}

// note starts to track the read or write in the shard's outputs, if there is one.
func (d *disk) note(outs []shard.Out) {
	for i := range outs {
		if o := &outs[i]; o.Kind == shard.SaveCheckpoint || o.Kind == shard.LoadCheckpoint {
			d.n, d.open, d.given, d.loads, d.id = d.n+1, true, false, o.Kind == shard.LoadCheckpoint, o.Cut
		}
	}
}

// completedFile reports whether this server has completed a file in the write whose result the shard still lacks.
func (d *disk) completedFile() bool { return d.open && d.own.Number == d.n && d.own.Seal != 0 }

// describe puts the backup's latest result into its acknowledgement h.
func (d *disk) describe(h *wire.Header) {
	if d.open {
		d.own.Put(h)
	}
}

// noteBackup takes the backup's latest result from its acknowledgement h. The backup may be ahead of the primary.
func (d *disk) noteBackup(h *wire.Header) {
	if latest := wire.DiskResultOf(h); latest.Number > d.backup.Number {
		d.backup = latest
	}
}

// CheckpointSaved tells the replica that the driver has performed a [shard.SaveCheckpoint] output. seal is the checksum
// of the file if that is now complete, and otherwise 0.
func (r *Replica) CheckpointSaved(id ledger.CheckpointID, seal uint32, now time.Duration) []shard.Out {
	return r.diskDone(id, false, wire.DiskResult{Seal: seal}, now)
}

// CheckpointNotSaved tells the replica that the driver could not perform a [shard.SaveCheckpoint] output.
func (r *Replica) CheckpointNotSaved(id ledger.CheckpointID, err error, now time.Duration) []shard.Out {
	return r.diskDone(id, false, wire.DiskResult{Code: wire.ErrBusy, Text: err.Error()}, now)
}

// CheckpointRead gives the shard some sections of checkpoint id; see [shard.Shard.CheckpointRead]. They bypass the
// stream, because they change no output before the load has ended.
func (r *Replica) CheckpointRead(id ledger.CheckpointID, parts []snapshot.Section) {
	r.sh.CheckpointRead(id, parts)
}

// CheckpointLoaded tells the replica that the driver has read checkpoint id, and gives it the last sections.
func (r *Replica) CheckpointLoaded(id ledger.CheckpointID, parts []snapshot.Section, now time.Duration) []shard.Out {
	r.sh.CheckpointRead(id, parts)
	return r.diskDone(id, true, wire.DiskResult{}, now)
}

// CheckpointNotLoaded tells the replica that the driver could not read checkpoint id; see
// [shard.Shard.CheckpointNotLoaded].
func (r *Replica) CheckpointNotLoaded(id ledger.CheckpointID, damaged bool, err error, now time.Duration) []shard.Out {
	x := wire.DiskResult{Code: wire.ErrBusy, Text: err.Error()}
	if damaged {
		x.Code = wire.ErrGone
	}
	return r.diskDone(id, true, x, now)
}

// diskDone records how this server's read or write has ended.
func (r *Replica) diskDone(id ledger.CheckpointID, loads bool, x wire.DiskResult, now time.Duration) []shard.Out {
	r.outs = r.outs[:0]
	if x.Code != wire.OK && r.peer != "" {
		x.Text = fmt.Sprintf("server %s: %s", r.cfg.Self.Node, x.Text)
	}
	x.Number = r.disk.n
	switch r.disk.own = x; r.Role() {
	case Primary:
		return r.joinDisks(now)
	case Backup:
		r.acknowledge()
	case Alone:
		if r.role == Alone { // Otherwise the result follows the promotion.
			return r.submit(inputOf(x, id, loads), now)
		}
	}
	return r.outs
}

// joinDisks submits the result of the shard's read or write, if every replica has finished it.
func (r *Replica) joinDisks(now time.Duration) []shard.Out {
	if in, ok := r.diskInput(); ok {
		return r.submit(in, now)
	}
	return r.outs
}

// diskInput returns the input that ends the shard's read or write, once, when every replica has finished it.
func (r *Replica) diskInput() (input, bool) {
	d := &r.disk
	if !d.open || d.given || d.own.Number != d.n || r.role == Primary && d.backup.Number != d.n {
		return input{}, false
	}
	d.given = true
	switch own, backup := d.own, d.backup; {
	case backup.Number != d.n:
	case own.Code == wire.OK && backup.Code == wire.OK && own.Seal != backup.Seal:
		text := fmt.Sprintf("shard %d: %s and %s have written different checkpoints at step %d, so one of them has computed or stored a wrong value: "+
			"both keep their file gen-%d-%d.shard-%[1]d.db; check both machines before you resume the job",
			r.cfg.Shard.ID, r.cfg.Self.Node, r.peer, r.sh.UserStep(d.id.Step), d.id.Timeline, d.id.Step)
		return input{kind: diverged, x: d.id.Timeline, y: d.id.Step, text: text}, true
	case backup.Code == wire.ErrGone || own.Code == wire.OK:
		return inputOf(backup, d.id, d.loads), true
	}
	return inputOf(d.own, d.id, d.loads), true
}

// inputOf returns the input that gives the shard the result x for checkpoint id.
func inputOf(x wire.DiskResult, id ledger.CheckpointID, loads bool) input {
	in := input{x: id.Timeline, y: id.Step, text: x.Text}
	switch {
	case !loads && x.Code == wire.OK:
		in.kind = saved
	case !loads:
		in.kind = notSaved
	case x.Code == wire.OK:
		in.kind = loaded
	case x.Code == wire.ErrGone:
		in.kind = damaged
	default:
		in.kind = notLoaded
	}
	return in
}
