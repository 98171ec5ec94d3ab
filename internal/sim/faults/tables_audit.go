package faults

import (
	"fmt"
	"maps"
	"slices"

	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/internal/base/vec"
	"tributary/internal/client"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/core/snapshot"
	"tributary/internal/core/table"
	"tributary/optim"
	"tributary/shard"
)

// The audit of embedding tables keeps a naive reference, the plain model: every version of every chunk's rows in Go
// maps, updated with the pushes that shards log as applied. Every row that is read or checkpointed must match it.

// plainRow is a row's weights, followed by its optimizer state.
type plainRow struct {
	values []float32
	last   uint64 // the version that the row's last update created, from which expiry is counted
}

type rowID struct {
	table int
	id    int64
}

// plainBucket is one version of a chunk's rows in all tables. It has no expired rows.
type plainBucket map[rowID]plainRow

type bucketOf struct {
	timeline uint64
	chunk    int
}

// pushOf identifies a push by the fields that a shard's log entry has for it.
type pushOf struct {
	shard.Input
	step uint64
}

type tablesAudit struct {
	pushes   map[pushOf]*wire.Message
	versions map[bucketOf][]plainBucket // from version 0 on
}

func (a *audit) sent(o *client.Out) {
	if h := &o.H; h.Kind == wire.Push && a.w.plan.hasTables() {
		in := shard.Input{Chunk: int(h.Chunk), Rank: int(h.Rank), Role: h.Role, Timeline: h.Timeline, CRC: h.CRC,
			Member: ledger.Member{Worker: h.Worker, Incarnation: h.Incarnation}}
		a.tables.pushes[pushOf{in, h.Step}] = &wire.Message{Header: *h, Tail: slices.Clone(o.Tail)}
	}
}

// versionAt returns the version number that embedding rows have once all ranks have made the given number of steps.
func (a *audit) versionAt(step uint64) uint64 {
	if a.w.plan.Closing.Who == round.Each {
		return step * uint64(a.w.pipe.Ranks)
	}
	return step
}

// versionIn returns the version that a chunk's rows have in checkpoint id.
func (a *audit) versionIn(id ledger.CheckpointID, chunk int) (v uint64) {
	if a.w.plan.Closing.Who != round.Each {
		return a.stepIn(id, chunk)
	}
	for rank := range a.w.pipe.Ranks {
		v += a.rankStepIn(id, chunk, rank)
	}
	return v
}

// history returns the versions that a chunk's rows have had so far in the timeline of led.
func (a *audit) history(led *ledger.State, chunk int) []plainBucket {
	a.stops.bases[led.Timeline] = led.Base
	return a.historyOf(led.Timeline, chunk)
}

func (a *audit) historyOf(timeline uint64, chunk int) []plainBucket {
	key := bucketOf{timeline, chunk}
	if a.tables.versions[key] == nil {
		a.tables.versions[key] = []plainBucket{a.w.initialRows(chunk)}
		if base := a.stops.bases[timeline]; base.Step > 0 {
			a.tables.versions[key] = a.historyUpTo(base, chunk)
		}
	}
	return a.tables.versions[key]
}

// historyUpTo returns a copy of the versions of a chunk's rows up to the version in checkpoint id, or nil if the chunk
// has not reached that version.
func (a *audit) historyUpTo(id ledger.CheckpointID, chunk int) []plainBucket {
	history, n := a.historyOf(id.Timeline, chunk), int(a.versionIn(id, chunk))+1
	if len(history) >= n {
		return slices.Clone(history[:n])
	}
	return nil
}

// updateRows applies a shard's log entry to the audit's copy of a chunk's rows. Primary and backup both log each
// update, and only the first entry is applied.
func (a *audit) updateRows(led *ledger.State, e *shard.Entry, chunk int) {
	w := a.w
	if !w.plan.hasTables() {
		return
	}
	history, v := a.history(led, chunk), e.Step
	if e.Rank != round.All { // In an asynchronous job, each log entry creates a version.
		v = a.versionIn(led.Base, chunk) + e.N
	}
	if v != uint64(len(history)-1) {
		return
	}
	var ranks []aggregate.Meta
	grads := map[rowID][][]float32{} // by index in ranks
	for _, in := range e.Inputs {
		m := a.tables.pushes[pushOf{in, e.Step}]
		switch {
		case in.Chunk != chunk:
		case m == nil:
			w.fail("step %d of chunk %d counts a push in the role %v that rank %d did not send", e.Step, chunk, in.Role, in.Rank)
			return
		case in.Role == role.Grad && m.Encoding != wire.Null:
			ranks = append(ranks, aggregate.Meta{Rank: in.Rank, Examples: m.Examples, Loss: m.Loss, Staleness: v - min(v, m.Pulled)})
		case in.Role == role.Embeddings:
			parts, _ := wire.DecodeTableRows(nil, m.Tail, w.pipe.TableDims())
			for _, p := range parts {
				for i, g := range slices.Collect(slices.Chunk(p.Values, w.pipe.Tables()[p.Table].Dim)) {
					key := rowID{p.Table, p.IDs[i]}
					if grads[key] == nil {
						grads[key] = make([][]float32, w.pipe.Ranks)
					}
					grads[key][len(ranks)-1] = g
				}
			}
		}
	}
	weights := aggregate.Step{Layout: w.layout}
	weights.Begin(w.pipe.Agg.Spec(), w.plan.Seed, v+1, ranks, nil)
	if err := aggregate.Solve(w.pipe.Agg, &weights); err != nil {
		w.fail("step %d: %v", e.Step, err)
	}
	next := maps.Clone(history[v])
	for key, of := range grads { // Rows are independent, so the order does not matter.
		t := &w.pipe.Tables()[key.table]
		if g := make([]float32, t.Dim); !weights.Idle && (next[key].values != nil || t.Admits(w.plan.Seed, key.id, v)) {
			vec.Combine(g, of[:len(ranks)], weights.Weights)
			next[key] = a.updateRow(key, next[key], g, v+1, e.LR)
		}
	}
	maps.DeleteFunc(next, func(key rowID, r plainRow) bool {
		expire := w.pipe.Tables()[key.table].Expire
		return expire > 0 && v+1-r.last >= expire
	})
	a.tables.versions[bucketOf{led.Timeline, chunk}] = append(history, next)
}

// updateRow returns a row after update n with the gradient g. The old row may be absent.
func (a *audit) updateRow(key rowID, old plainRow, g []float32, n uint64, lr float64) plainRow {
	t := &a.w.pipe.Tables()[key.table]
	values := slices.Clone(old.values)
	if values == nil {
		values = make([]float32, t.Dim)
		t.InitRow(a.w.plan.Seed, key.id, values)
		for _, slot := range t.Rule.Spec().Slots {
			values = append(values, slices.Repeat([]float32{float32(slot.Init)}, t.Dim)...)
		}
	}
	var k optim.Step
	t.Prepare(&k, n, lr)
	span := optim.Span[float32]{Tensor: &optim.TensorState{Info: &a.w.layout.Tensors[0]}, W: values[:t.Dim], Out: values[:t.Dim],
		Slots: slices.Collect(slices.Chunk(values[t.Dim:], t.Dim))}
	span.G[role.Grad] = g
	t.Rule.Apply(0, &k, &span)
	return plainRow{values, n}
}

func sameBits(a, b []float32) bool { return slices.Equal(wire.Bytes32(a), wire.Bytes32(b)) }

// reads reports whether row is the correct result of reading key from the bucket version b. A missing row must read as
// its initial values in training, and as zeros in evaluation. In evaluation, found must also say whether it exists.
func (a *audit) reads(b plainBucket, key rowID, eval bool, row []float32, found bool) bool {
	want := make([]float32, len(row))
	r, exists := b[key]
	if copy(want, r.values); !exists && !eval {
		a.w.pipe.Tables()[key.table].InitRow(a.w.plan.Seed, key.id, want)
	}
	return sameBits(row, want) && (!eval || found == exists)
}

// lookedUp checks the rows that a worker has read. The rows must be from the parameter version of the worker's current
// work. In evaluation and in asynchronous jobs they may be from any version that their bucket has had.
func (a *audit) lookedUp(x *worker) {
	w, led, eval := a.w, x.session.Ledger(), x.reading.eval
	for _, l := range x.reading.lookups {
		index := table.Find(w.pipe.Tables(), l.Table)
		dim := w.pipe.Tables()[index].Dim
		for i, id := range l.IDs {
			w.counts.RowsRead++
			allowed, when := a.history(led, table.BucketOf(id, w.layout.Chunks())), "any version"
			if v := x.todo.Version; !eval && w.plan.Closing.Who != round.Each {
				if when = fmt.Sprint("version ", v); v+1 < uint64(len(allowed)) {
					w.counts.OldRowsRead++
				}
				allowed = allowed[min(v, uint64(len(allowed))):min(v+1, uint64(len(allowed)))]
			}
			if !slices.ContainsFunc(allowed, func(b plainBucket) bool {
				return a.reads(b, rowID{index, id}, eval, l.Rows[i*dim:][:dim], eval && l.Found[i])
			}) {
				w.fail("%s read a row for id %d of table %s that it does not have at %s", x.name, id, l.Table, when)
			}
		}
	}
}

// checkRows compares the embedding tables in a checkpoint with the audit's own copy. It checks the newest rows with
// their optimizer state, and the older versions that a job with staleness needs in order to resume.
func (a *audit) checkRows(id ledger.CheckpointID, sections []snapshot.Section) error {
	w := a.w
	if !w.plan.hasTables() {
		return nil
	}
	for chunk := range w.layout.Chunks() {
		history := a.historyUpTo(id, chunk)
		if history == nil {
			return fmt.Errorf("chunk %d has not reached step %d", chunk, id.Step)
		}
		own := slices.DeleteFunc(slices.Clone(sections), func(s snapshot.Section) bool { return s.Range != w.layout.Chunk(chunk) })
		for index := range w.pipe.Tables() {
			if err := a.checkBucket(history, a.stepIn(id, chunk)-id.Step, index, own); err != nil {
				return fmt.Errorf("table %s, chunk %d: %w", w.pipe.Tables()[index].Name, chunk, err)
			}
		}
	}
	return nil
}

// checkBucket compares one table in a chunk's checkpoint sections with the last versions in history. The argument ahead
// is the number of versions by which the chunk was saved ahead of the checkpoint's step.
func (a *audit) checkBucket(history []plainBucket, ahead uint64, index int, sections []snapshot.Section) error {
	w, v := a.w, uint64(len(history)-1)
	t, older := &w.pipe.Tables()[index], min(v, ahead+uint64(max(w.plan.Staleness, 0)))
	b := table.NewBucket(t, w.plan.Seed, int(older)+1)
	r := b.NewRestorer(v)
	for _, s := range sections {
		r.Add(s)
		if at, ok := table.PlaceOf(s.Name); ok && at.Table == t.Name && at.List == 0 {
			p, _ := t.Decode(at, s.Raw) // Finish reports an error.
			for i := 0; p.Pieces > 0 && i < p.Len(); i++ {
				w.counts.RowsSaved++
				values := make([]float32, t.StateBytes()/4)
				if p.CopyRow(values, i); !p.Expired(i) && !sameBits(values, history[v][rowID{index, p.ID(i)}].values) {
					return fmt.Errorf("no push has made its row for id %d", p.ID(i))
				}
			}
		}
	}
	if err := r.Finish(); err != nil {
		return err
	}
	for at := v - older; at <= v; at++ {
		if !b.Has(at) {
			return fmt.Errorf("it lacks the undo records for version %d", at)
		}
		row, found := make([]float32, t.Dim), make([]bool, 1)
		for i := range w.plan.Tables.IDs {
			key := rowID{index, w.plan.Tables.id(i)}
			if b.Read(at, []int64{key.id}, row, true, found); !a.reads(history[at], key, true, row, found[0]) {
				return fmt.Errorf("it has the wrong row for id %d at version %d", key.id, at)
			}
		}
	}
	return nil
}

// stopsWhenFull checks a decision that stops the job because its tables are full. Some version of a chunk's rows must
// exceed the memory limit. Unless the job is asynchronous, it must stop at the first such version plus its staleness.
func (a *audit) stopsWhenFull(led *ledger.State, d *ledger.Decision) {
	w := a.w
	if d.Kind != ledger.Stop || !w.plan.hasTables() || d.Reason != w.pipe.FullReason() || led.Stopped {
		return
	}
	w.counts.TablesFull++
	for v := a.versionAt(led.Slowest(led.Base)); v <= a.versionAt(d.Step); v++ {
		for chunk := range w.layout.Chunks() {
			bytes := int64(0)
			if history := a.history(led, chunk); v < uint64(len(history)) && v >= a.versionIn(led.Base, chunk) {
				for key := range history[v] {
					bytes += w.pipe.Tables()[key.table].RowBytes()
				}
			}
			if bytes <= w.pipe.BucketMemory() {
				continue
			}
			if w.plan.Staleness >= 0 && d.Step != v+uint64(w.plan.Staleness) {
				w.fail("the tables are full at version %d, and the job stops at step %d with staleness %d", v, d.Step, w.plan.Staleness)
			}
			return
		}
	}
	w.fail("the job stops at step %d although its tables have room", d.Step)
}
