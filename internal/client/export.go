package client

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/job/plan"
	"tributary/optim"
)

// Progress describes how far the export of a model has come.
type Progress struct {
	Loading     bool   // the bytes are those that servers have loaded from the checkpoint, before they can send the model
	Done, Total int64  // in bytes; both are 0 while servers verify their files
	Verifying   string // a server's description of how far it has verified its file, or ""
}

// Export reads the same model as [Reader.Fetch], and writes its parameters to w in order, as little-endian float32.
// Only a few chunks are in memory at a time, and the result has no Params. progress, if not nil, is called whenever a
// chunk is written, and whenever a server reports that it is still loading.
func (r Reader) Export(ctx context.Context, p *plan.Pipeline, w io.Writer, progress func(Progress)) (*Snapshot, error) {
	if progress == nil {
		progress = func(Progress) {}
	}
	e := &exporter{fetcher: newFetcher(r.Data, r.Control, p, optim.Eval, r.name()), w: w, progress: progress, early: map[int][]byte{}, loads: loads{}}
	return e.fetchWith(ctx, e.handle)
}

// exporter is a fetcher that writes chunks in order. A chunk counts as arrived only when it is written, so the request
// window bounds the chunks that wait for their turn.
type exporter struct {
	*fetcher
	w        io.Writer
	progress func(Progress)
	written  int                 // number of chunks that are written
	of       ledger.CheckpointID // the checkpoint that they belong to
	early    map[int][]byte      // chunks that arrived before their turn
	loads    loads
}

// loads holds how far each shard has loaded its checkpoint.
type loads map[uint32]Progress

// with stores the progress of one shard, and returns that of all shards together.
func (l loads) with(shard uint32, done, total uint64) Progress {
	l[shard] = Progress{Done: int64(done), Total: int64(total)}
	sum := Progress{Loading: true}
	for _, p := range l {
		sum.Done, sum.Total = sum.Done+p.Done, sum.Total+p.Total
	}
	return sum
}

var errRolledBack = errors.New("the job returned to another checkpoint during the read: try again")

func (e *exporter) handle(m *wire.Message) error {
	if m.Kind != wire.Params && m.Kind != wire.Ack {
		if m.Kind == wire.Sent && e.early[int(m.Chunk)] != nil { // the chunk is not lost
			return nil
		}
		was := e.timeline
		if err := e.take(m); err != nil || e.timeline == was {
			return err
		}
		return e.restart()
	}
	if ok, err := e.submission.pass(&m.Header, time.Since(e.began)); !ok || m.Job != e.pipe.Spec.Name || m.Timeline != e.timeline {
		return err
	}
	if m.Kind == wire.Params {
		return e.write(m)
	}
	if l, ok := wire.LoadingOf(&m.Header); ok {
		sum := e.loads.with(m.Shard, l.Done, l.Total)
		sum.Verifying = m.Text
		e.progress(sum)
	}
	return nil
}

// restart continues in a new timeline, in which the fetcher has forgotten all chunks. Chunks that are written cannot be
// taken back, so it fails unless the timeline has the same parameters.
func (e *exporter) restart() error {
	if e.written > 0 && (e.live() || e.led.Newest() != e.of) {
		return errRolledBack
	}
	clear(e.early)
	for c := range e.written {
		e.have(c, time.Since(e.began), again)
	}
	return nil
}

// write writes the chunk in m and the later chunks that waited for it, or keeps a copy until it is its turn.
func (e *exporter) write(m *wire.Message) error {
	c := int(m.Chunk)
	if c >= len(e.got) || e.got[c] || c >= e.written+readWindow || !e.latest() && m.Step != e.led.Newest().Step {
		return nil
	}
	if n := e.pipe.Layout.Chunk(c).Len(); int(m.Count) != n || len(m.Tail) != 4*n || !m.Sound() {
		return nil
	}
	if c > e.written {
		e.early[c] = slices.Clone(m.Tail)
		return nil
	}
	for payload := m.Tail; payload != nil; payload = e.early[e.written] {
		if _, err := e.w.Write(payload); err != nil {
			return err
		}
		delete(e.early, e.written)
		e.have(e.written, time.Since(e.began), again)
		e.progress(Progress{Done: 4 * int64(e.pipe.Layout.Chunk(e.written).Hi), Total: 4 * int64(e.pipe.Layout.P)})
		e.written, e.of = e.written+1, e.led.Newest()
	}
	e.pull()
	return nil
}
