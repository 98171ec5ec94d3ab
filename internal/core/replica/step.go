package replica

import (
	"errors"
	"math"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/shard"
)

// queue holds the inputs that the shard has not handled yet, in order.
type queue struct {
	inputs []input
	first  int // inputs[:first] have been removed
	bytes  int
}

func (q *queue) len() int { return len(q.inputs) - q.first }

func (q *queue) push(in input) {
	if q.first > q.len() {
		n := copy(q.inputs, q.inputs[q.first:])
		clear(q.inputs[n:])
		q.inputs, q.first = q.inputs[:n], 0
	}
	q.inputs, q.bytes = append(q.inputs, in), q.bytes+in.size()
}

func (q *queue) pop() input {
	in := q.inputs[q.first]
	q.inputs[q.first] = input{}
	q.first, q.bytes = q.first+1, q.bytes-in.size()
	return in
}

func (q *queue) release() {
	for q.len() > 0 {
		if in := q.pop(); in.msg != nil {
			in.msg.Release()
		}
	}
}

// submit gives a new input its time, and returns the outputs of the current call. A primary sends the input to its
// backup. A lone owner handles it at once, unless older inputs are waiting.
func (r *Replica) submit(in input, now time.Duration) []shard.Out {
	in = r.stamped(in, now)
	if r.role == Alone && r.queue.len() == 0 {
		return r.perform(r.apply(&in), now)
	}
	r.enqueue(in)
	return r.outs
}

// stamped returns a new input with its time and its checkpoint buffer.
func (r *Replica) stamped(in input, now time.Duration) input {
	in.time = now + r.offset
	if r.peer != "" {
		in.buffer = min(r.ownBuffer(), r.send.buffer)
	}
	return in
}

// enqueue queues an input for [Replica.Step]. A primary also sends it to its backup.
func (r *Replica) enqueue(in input) {
	if r.role == Primary {
		r.replicate(in)
	} else {
		r.queue.push(in)
	}
}

// ownBuffer returns the checkpoint buffer that this server's memory allows.
func (r *Replica) ownBuffer() int64 {
	if f := r.cfg.Shard.Buffer; f != nil {
		return max(0, f())
	}
	return math.MaxInt64
}

// Ready reports whether an input may be passed to the shard with [Replica.Step].
func (r *Replica) Ready() bool {
	if r.queue.len() == 0 {
		return false
	}
	return r.role != Primary || r.queue.inputs[r.queue.first].last <= r.send.acked
}

// Step passes the next input to the shard, if one is ready, and returns the outputs that the driver must perform. The
// driver may pass in other events between steps. It should prefer them, so that the stream keeps flowing.
func (r *Replica) Step(now time.Duration) []shard.Out {
	if r.outs = r.outs[:0]; !r.Ready() {
		return nil
	}
	in := r.queue.pop()
	outs := r.apply(&in)
	if in.kind == promotion {
		r.role = Alone
		if result, ok := r.diskInput(); ok { // The disk had finished, but the primary did not announce it.
			result.time, result.buffer = now+r.offset, r.ownBuffer()
			r.queue.push(result)
		}
	}
	outs = r.perform(outs, now)
	if r.role == Backup && r.accept(now) { // The backlog has room again.
		r.acknowledge()
		return r.outs
	}
	return outs
}

// perform takes the shard's outputs for an input, and returns those that the driver must perform in the replica's role.
func (r *Replica) perform(outs []shard.Out, now time.Duration) []shard.Out {
	if r.peer == "" {
		return outs
	}
	for i := range outs {
		switch o := &outs[i]; {
		case o.Kind == shard.SaveCheckpoint || o.Kind == shard.LoadCheckpoint || o.Kind == shard.DropCheckpoints || o.Kind == Withdraw:
			r.outs = append(r.outs, *o)
		case r.role == Backup && forReaders(o):
			r.sendToReaders(*o)
		case r.role == Backup:
		case o.Kind == shard.AggregateChunk: // A primary that is left alone still has withheld pushes.
			if m := r.sh.Aggregate(o.H); m != nil {
				r.enqueue(r.stamped(input{kind: chunkAggregate, msg: m}, now))
			}
		case r.role == Primary && forReaders(o):
			r.sendToOthers(*o)
		default:
			r.outs = append(r.outs, *o)
		}
	}
	return r.outs
}

// apply passes an input to the shard and returns all of its outputs.
func (r *Replica) apply(in *input) []shard.Out {
	r.buffer = in.buffer
	withdraws := in.kind == notSaved && r.disk.completedFile()
	if in.kind.endsDiskWork() {
		r.disk.open = false
	}
	var outs []shard.Out
	id := ledger.CheckpointID{Timeline: in.x, Step: in.y}
	switch in.kind {
	case message:
		outs = r.sh.Handle(in.msg, in.time)
	case chunkAggregate:
		outs = r.sh.HandleAggregate(in.msg, in.time)
	case localReaders:
		r.setReaders(wire.LocalReaders{Names: in.text})
	case tick:
		if r.peer != "" {
			r.sh.ShowProgress(in.x, in.y)
		}
		outs = r.sh.Tick(in.time)
	case saved:
		outs = r.sh.CheckpointSaved(id, in.time)
	case notSaved:
		outs = r.sh.CheckpointNotSaved(id, errors.New(in.text))
	case loaded:
		outs = r.sh.CheckpointLoaded(id, nil, in.time)
	case notLoaded, damaged:
		outs = r.sh.CheckpointNotLoaded(id, in.kind == damaged, errors.New(in.text), in.time)
	case diverged:
		outs = r.sh.Halt(in.text)
	case unsendable:
		outs = r.sh.Unsendable(errors.New(in.text))
	case secret:
		r.takeSecret(in.text)
	case promotion:
		outs = r.sh.Promote(r.epoch, in.time)
	}
	outs = r.handled(in.n, outs)
	if withdraws {
		return append([]shard.Out{{Kind: Withdraw, Cut: id}}, outs...)
	}
	return outs
}

// handled notes the outputs of the shard for input n, and returns them.
func (r *Replica) handled(n uint64, outs []shard.Out) []shard.Out {
	if r.role == Primary || r.role == Backup {
		r.disk.note(outs)
	}
	if r.cfg.Handled != nil {
		r.cfg.Handled(n, outs)
	}
	return outs
}
