package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/core/protocol"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/optim"
)

// Lookup implements [tributary/client.Reader.Lookup].
func (r Reader) Lookup(ctx context.Context, p *plan.Pipeline, lookups []Lookup) error {
	return r.LookupWithProgress(ctx, p, lookups, nil)
}

// LookupWithProgress is like [Reader.Lookup]. It calls progress, if that is not nil, whenever a server reports that it is
// still loading the tables.
func (r Reader) LookupWithProgress(ctx context.Context, p *plan.Pipeline, lookups []Lookup, progress func(Progress)) error {
	return r.lookup(ctx, p, protocol.Latest, lookups, progress)
}

// LookupAt is like [Reader.Lookup], but reads the rows at the step of a [Reader.Fetch]. The error wraps
// [wire.ErrGone] if the job has continued and no longer has them.
func (r Reader) LookupAt(ctx context.Context, p *plan.Pipeline, step uint64, lookups []Lookup) error {
	if p.Staleness < 0 { // An asynchronous job makes one update per rank and step.
		step *= uint64(p.Ranks)
	}
	return r.lookup(ctx, p, step, lookups, nil)
}

func (r Reader) lookup(ctx context.Context, p *plan.Pipeline, version uint64, lookups []Lookup, progress func(Progress)) error {
	if err := prepareLookups(&p.Terms, lookups, true); err != nil {
		return err
	}
	return r.readTables(ctx, p, progress, func(t *tableReader) error {
		for {
			if err := t.until(func() bool { return t.known() && (t.led.Timeline > 0 || t.led.Rests()) }); err != nil {
				return err
			}
			if t.led.Timeline == 0 {
				return errors.New("the job ended before its first step")
			}
			h := wire.Header{Kind: wire.Lookup, Step: version, Point: optim.Eval}
			if err := t.exchange(lookupRequests(&p.Terms, t.shards(), h, lookups)); !errors.Is(err, errRolledBack) {
				return err
			}
		}
	})
}

// ExportTable implements [tributary/client.Reader.ExportTable].
func (r Reader) ExportTable(ctx context.Context, p *plan.Pipeline, name string, begin func(rows int64) error, each func(ids []int64, rows []float32) error) error {
	index, err := tableIndex(&p.Terms, name)
	if err != nil {
		return err
	}
	return r.readTables(ctx, p, nil, func(t *tableReader) error {
		if err := t.untilEnded(); err != nil {
			return err
		}
		scans, total, err := t.beginScans(index, false)
		if err != nil {
			return err
		}
		if err := begin(total); err != nil {
			return err
		}
		return t.merge(scans, index, each)
	})
}

// tableReader requests rows without joining the job. Its fetcher follows the job's decisions.
type tableReader struct {
	*fetcher
	ctx      context.Context
	ticks    <-chan time.Time
	beacon   bool      // a heartbeat of the coordinator has confirmed the number of decisions
	requests *requests // in the timeline fetcher.timeline; nil between two exchanges
	progress func(Progress)
	loads    loads
}

func (r Reader) readTables(ctx context.Context, p *plan.Pipeline, progress func(Progress), read func(*tableReader) error) error {
	if progress == nil {
		progress = func(Progress) {}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	every := time.NewTicker(again / 2)
	defer every.Stop()
	t := &tableReader{fetcher: newFetcher(r.Data, r.Control, p, optim.Eval, r.name()), ctx: ctx, ticks: every.C, progress: progress, loads: loads{}}
	err := t.listening(ctx, func() error {
		defer cancel() // a handler may be waiting for room in the inbox
		t.fetchDecisions()
		return read(t)
	})
	if err != nil {
		return fmt.Errorf("read the tables of %q: %w", p.Spec.Name, err)
	}
	return nil
}

func (t *tableReader) shards() []layout.Range {
	return t.pipe.Layout.Shards(t.led.Shards(t.pipe.Shards))
}

// until handles messages and repeats lost requests until done returns true.
func (t *tableReader) until(done func() bool) error {
	for !done() {
		select {
		case m := <-t.inbox:
			err := t.handle(m)
			if m.Release(); err != nil {
				return err
			}
		case <-t.ticks:
			if t.fetchDecisions(); t.requests != nil {
				t.requests.probe(time.Since(t.began), time.Second, t.sendRequest)
			}
		case <-t.ctx.Done():
			return fmt.Errorf("%s: %w", t.blocker(), t.ctx.Err())
		}
	}
	return nil
}

// blocker describes what the reader waits for.
func (t *tableReader) blocker() string {
	for k := range t.shards() {
		if t.requests != nil && t.requests.awaits(k) {
			return fmt.Sprintf("shard %d does not answer", k)
		}
	}
	switch {
	case !t.known():
		return "the job's coordinator does not answer"
	case t.led.Timeline == 0:
		return "the job has not started"
	}
	return "the job has not ended"
}

func (t *tableReader) handle(m *wire.Message) error {
	if m.Job != t.pipe.Spec.Name {
		return nil
	}
	if ok, err := t.submission.pass(&m.Header, time.Since(t.began)); !ok {
		return err
	}
	switch m.Kind {
	case wire.News:
		t.led.NoteExists(m.Seq)
		for range t.led.Read(m.Tail) {
		}
		t.heard, t.beacon = true, t.beacon || len(m.Tail) == 0
	case wire.Found:
		if l, ok := wire.LoadingOf(&m.Header); ok {
			t.progress(t.loads.with(m.Shard, l.Done, l.Total))
		}
		if t.led.NoteExists(m.Known); t.requests != nil && m.Timeline == t.timeline {
			t.requests.handle(m, time.Since(t.began))
			t.requests.send(t.sendRequest)
		}
	}
	t.fetchDecisions()
	return nil
}

// untilEnded waits for a job that is writing its last checkpoint, and returns an error for one that has not got so far.
func (t *tableReader) untilEnded() error {
	ending := func() bool { return t.led.Stopped || t.led.SavedSteps() >= t.pipe.Steps }
	err := t.until(func() bool { return t.known() && (t.ended() || t.beacon && (t.led.Halted || !ending())) })
	switch {
	case err != nil:
		return err
	case t.halted():
		return fmt.Errorf("%w: %s", ErrHalted, t.led.Reason)
	case !t.ended():
		return fmt.Errorf("%w: wait until it ends, or stop it", ErrRunning)
	}
	t.timeline = t.led.Timeline
	return nil
}

// exchange sends requests and waits for their answers. It returns errRolledBack if a new timeline begins meanwhile.
func (t *tableReader) exchange(all []rowRequest) error {
	t.timeline, t.requests = t.led.Timeline, newRequests(all, rand.Uint64(), time.Since(t.began), again/2)
	defer func() { t.requests = nil }()
	t.requests.send(t.sendRequest)
	if err := t.until(func() bool { return t.requests.done() || t.led.Timeline != t.timeline }); err != nil {
		return err
	}
	if t.led.Timeline != t.timeline {
		return errRolledBack
	}
	return t.requests.err
}

func (t *tableReader) sendRequest(r wire.Header, payload []byte) {
	h := withRequest(t.header(r.Kind), &r)
	if h.Known = t.led.N; int(h.Shard) < len(t.led.Epochs) {
		h.Epoch = t.led.Epochs[h.Shard]
	}
	_ = t.data.Publish(comm.ShardSubject(t.pipe.Spec.Name, int(h.Shard), t.name), &h, payload) // a probe finds what was lost
}

// scan is the progress of reading one shard's rows of a table.
type scan struct {
	page        wire.TableRows // the rows that have arrived and are not merged yet
	next, total uint64         // the index of the first row that has not arrived, and the number of rows
	idsOnly     bool           // the pages have no weights
}

// beginScans reads the first page of a table from every shard, and returns the scans and the table's number of rows.
func (t *tableReader) beginScans(table int, idsOnly bool) (scans []scan, total int64, err error) {
	scans = make([]scan, len(t.shards()))
	for k := range scans {
		scans[k].idsOnly = idsOnly
		if err := t.nextPage(&scans[k], table, k); err != nil {
			return nil, 0, err
		}
		total += int64(scans[k].total)
	}
	return scans, total, nil
}

// nextPage reads the next rows of a table from shard k.
func (t *tableReader) nextPage(s *scan, table, k int) error {
	if t.led.Timeline != t.timeline {
		return errRolledBack
	}
	h, widths := wire.Header{Kind: wire.Scan, Shard: uint32(k)}, t.pipe.TableDims()
	wire.Page{Table: uint32(table), FirstRow: s.next, IDsOnly: s.idsOnly}.Put(&h)
	if s.idsOnly {
		widths[table] = 0
	}
	take := func(m *wire.Message) bool {
		parts, err := wire.DecodeTableRows(nil, append([]byte(nil), m.Tail...), widths)
		total := wire.TableSizeOf(&m.Header).Rows
		if err != nil || len(parts) > 1 || len(parts) == 0 && s.next < total || len(parts) == 1 && parts[0].Table != table {
			return false
		}
		if s.total = total; len(parts) == 1 {
			s.page, s.next = parts[0], s.next+uint64(len(parts[0].IDs))
		}
		return true
	}
	return t.exchange([]rowRequest{{h: h, take: take}})
}

// merge passes the rows of all shards to each, in ascending order of their ids.
func (t *tableReader) merge(scans []scan, table int, each func(ids []int64, rows []float32) error) error {
	dim := t.pipe.Tables()[table].Dim
	if scans[0].idsOnly {
		dim = 0
	}
	var batch wire.TableRows
	for {
		k := -1 // the shard with the lowest id
		for i := range scans {
			if ids := scans[i].page.IDs; len(ids) > 0 && (k < 0 || ids[0] < scans[k].page.IDs[0]) {
				k = i
			}
		}
		if n := len(batch.IDs); n > 0 && (k < 0 || wire.TableRowsBytes(n, n*dim) >= wire.MaxRowsBytes) {
			if err := each(batch.IDs, batch.Values); err != nil {
				return err
			}
			batch.IDs, batch.Values = batch.IDs[:0], batch.Values[:0]
		}
		if k < 0 {
			return nil
		}
		s := &scans[k]
		batch.IDs, batch.Values = append(batch.IDs, s.page.IDs[0]), append(batch.Values, s.page.Values[:dim]...)
		if s.page.IDs, s.page.Values = s.page.IDs[1:], s.page.Values[dim:]; len(s.page.IDs) == 0 && s.next < s.total {
			if err := t.nextPage(s, table, k); err != nil {
				return err
			}
		}
	}
}
