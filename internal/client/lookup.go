package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/protocol"
	"tributary/layout"
	"tributary/optim"
)

// Lookup is identical to [tributary/client.Lookup], which explains it.
type Lookup = struct {
	Table string
	IDs   []int64
	Rows  []float32
	Found []bool
}

// Lookup implements [tributary/client.Worker.Lookup].
func (w *Worker) Lookup(ctx context.Context, work *Work, lookups []Lookup) error {
	if work == nil {
		return errors.New("a lookup for training needs the work that Pull returned; use LookupEval to evaluate")
	}
	return w.lookup(ctx, work, lookups)
}

// LookupEval implements [tributary/client.Worker.LookupEval].
func (w *Worker) LookupEval(ctx context.Context, lookups []Lookup) error {
	return w.lookup(ctx, nil, lookups)
}

func (w *Worker) lookup(ctx context.Context, work *Work, lookups []Lookup) error {
	var err error
	begun := false
	werr := w.wait(ctx, func() (done bool) {
		if !begun {
			var outs []Out
			begun = true
			if outs, err = w.ses.Lookup(work, lookups, w.now()); err != nil {
				return true
			}
			w.send(outs)
		}
		done, err = w.ses.LookedUp()
		return done
	})
	if werr != nil { // a late answer must not be written to the caller's memory
		return errors.Join(werr, w.call(context.Background(), w.ses.lookups.cancel))
	}
	return err
}

// lookups reads rows of embedding tables for the application.
type lookups struct {
	*core
	ranks *rankSet

	current   *lookup // nil unless the application waits for embedding rows
	requested uint64  // number of requests for embedding rows so far
}

// lookup is the session's current read of rows.
type lookup struct {
	*requests       // nil until the job has a timeline, and after a rollback
	work      *Work // nil in evaluation
	lookups   []Lookup
}

// Lookup begins to read rows, and returns the messages to send. It reads them as [Worker.Lookup] does or, if work is
// nil, as [Worker.LookupEval] does. The session owns lookups until [Session.LookedUp] reports the end.
func (s *Session) Lookup(work *Work, lookups []Lookup, now time.Duration) ([]Out, error) {
	s.beginCall(now)
	err := s.lookups.begin(work, lookups)
	return s.outs, err
}

func (ls *lookups) begin(work *Work, reads []Lookup) error {
	ls.cancel()
	if ls.plan == nil {
		return ErrNotMine
	}
	if err := prepareLookups(&ls.plan.Terms, reads, work == nil); err != nil {
		return err
	}
	ls.current = &lookup{work: work, lookups: reads}
	ls.askForRows()
	return nil
}

// cancel ends the current lookup, so that no answer is written to its memory.
func (ls *lookups) cancel() { ls.current = nil }

// reset drops the requests of the previous timeline.
func (ls *lookups) reset() {
	if ls.current != nil {
		ls.current.requests = nil
	}
}

// awaits reports whether shard k has yet to answer a request.
func (ls *lookups) awaits(k int) bool {
	l := ls.current
	return l != nil && l.requests != nil && l.awaits(k)
}

// probeNow probes the requests in flight without waiting for their timeout.
func (ls *lookups) probeNow() {
	if l := ls.current; l != nil && l.requests != nil {
		l.since, l.wait = ls.now-ls.cfg.Retry, ls.cfg.Retry
		ls.repair()
	}
}

// LookedUp reports whether the read that [Session.Lookup] began has ended, and why it failed if it did.
func (s *Session) LookedUp() (done bool, err error) { return s.lookups.finish(s.Err()) }

// finish implements [Session.LookedUp]. ended is the reason why the session has ended, or nil.
func (ls *lookups) finish(ended error) (done bool, err error) {
	l := ls.current
	switch {
	case l == nil:
		return true, nil
	case l.work != nil:
		err = ls.abandonIfLost(l, ended)
	case ls.err != nil:
		err = ls.err
	case l.requests == nil && ended != nil: // the job ended before it had any shards
		err = ended
	}
	if err == nil && (l.requests == nil || !l.done()) {
		return false, nil
	}
	ls.current = nil
	if err == nil {
		err = l.err
	}
	if err != nil {
		for i := range l.lookups {
			clear(l.lookups[i].Rows)
		}
	}
	return true, err
}

// abandonIfLost returns an error that wraps ErrNotMine if the work that l reads for can no longer be completed. It then
// makes sure that Push refuses the work.
func (ls *lookups) abandonIfLost(l *lookup, ended error) error {
	why, gone := ended, l.requests != nil && errors.Is(l.err, wire.ErrGone)
	switch {
	case why != nil:
	case gone:
		why = errors.New("the step has committed without this worker")
	case l.requests != nil && errors.Is(l.err, wire.ErrHalted):
		why = l.err
	case !ls.ranks.mayPush(l.work):
		why = errors.New("its ranks were pushed or have moved, or the job was rolled back")
	default:
		return nil
	}
	for _, rank := range l.work.Ranks {
		if r := ls.ranks.issuedFor(rank, l.work.Step); r != nil {
			r.withdraw()
			if gone {
				r.forgetStep()
			}
		}
	}
	return fmt.Errorf("lookup for step %d: %w: %w", ls.updateCount(l.work.Step), why, ErrNotMine)
}

// mayPush reports whether the application may still push for some rank of w.
func (rs *rankSet) mayPush(w *Work) bool {
	return slices.ContainsFunc(w.Ranks, func(rank int) bool { return rs.issuedFor(rank, w.Step) != nil })
}

// askForRows sends the requests of the current lookup, as far as the windows allow.
func (ls *lookups) askForRows() {
	l := ls.current
	if l == nil || ls.err != nil || ls.led.Timeline == 0 || l.work != nil && !ls.ranks.mayPush(l.work) {
		return
	}
	if l.requests == nil {
		h := wire.Header{Kind: wire.Lookup, Step: protocol.Latest}
		if l.work == nil {
			h.Point = optim.Eval
		} else if !ls.async() {
			h.Step = l.work.Version
		}
		all := lookupRequests(&ls.plan.Terms, ls.ranges, h, l.lookups)
		// The nonce keeps the numbers apart from those of an earlier process with this name.
		l.requests = newRequests(all, ls.cfg.Nonce*0x9E3779B97F4A7C15+ls.requested, ls.now, ls.cfg.Retry)
		ls.requested += uint64(len(all))
	}
	l.send(ls.sendRequest)
}

// repair probes the overdue requests of the current lookup.
func (ls *lookups) repair() {
	if l := ls.current; l != nil && l.requests != nil && ls.err == nil && l.probe(ls.now, maxBackoff*ls.cfg.Retry, ls.sendRequest) {
		ls.stats.Repairs++
	}
}

func (ls *lookups) sendRequest(r wire.Header, payload []byte) {
	ls.toShard(int(r.Shard), withRequest(ls.header(r.Kind), &r), payload)
}

// withRequest returns h with the fields of the request r.
func withRequest(h wire.Header, r *wire.Header) wire.Header {
	h.Shard, h.Step, h.Point, h.Seq, h.CRC, h.Probe = r.Shard, r.Step, r.Point, r.Seq, r.CRC, r.Probe
	wire.PageOf(r).Put(&h)
	wire.AttemptOf(r).Put(&h)
	return h
}

// handleFound handles a shard's answer to a request of the current lookup.
func (ls *lookups) handleFound(m *wire.Message) {
	if l := ls.current; l != nil && l.requests != nil {
		l.handle(m, ls.now)
		ls.stats.BytesIn += uint64(len(m.Tail))
		ls.partial = !l.done()
	}
}

// prepareLookups checks the tables' names, and gives each lookup room for its results.
func prepareLookups(t *protocol.Terms, lookups []Lookup, eval bool) error {
	for i := range lookups {
		l := &lookups[i]
		index, err := tableIndex(t, l.Table)
		if err != nil {
			return err
		}
		n := len(l.IDs) * t.Tables()[index].Dim
		if l.Rows = slices.Grow(l.Rows[:0], n)[:n]; eval {
			l.Found = slices.Grow(l.Found[:0], len(l.IDs))[:len(l.IDs)]
		}
	}
	return nil
}

// lookupPart says where the rows of one part of a request belong.
type lookupPart struct {
	to      *Lookup
	dim     int
	indexes []int32 // of the ids in the lookup
}

// lookupRequests returns the requests, with header h, that read prepared lookups. There is one for each shard that
// holds any of the ids, unless its answer would be too large. The ids are grouped by bucket, which shards read faster.
func lookupRequests(t *protocol.Terms, shards []layout.Range, h wire.Header, lookups []Lookup) (all []rowRequest) {
	orders, starts, tables := make([][]int32, len(lookups)), make([][]int, len(lookups)), make([]int, len(lookups))
	for i := range lookups {
		orders[i], starts[i] = byBucket(lookups[i].IDs, t.Layout.Chunks())
		tables[i], _ = tableIndex(t, lookups[i].Table)
	}
	var payload []byte
	var parts []lookupPart
	var ids []int64
	room := wire.MaxRowsBytes
	flush := func() {
		if answer := parts; len(answer) > 0 {
			all = append(all, rowRequest{h: h, payload: payload, take: func(m *wire.Message) bool { return storeRows(answer, h.Point == optim.Eval, m.Tail) }})
		}
		payload, parts, room = nil, nil, wire.MaxRowsBytes
	}
	for k, chunks := range shards {
		h.Shard = uint32(k)
		for i := range lookups {
			dim := t.Tables()[tables[i]].Dim
			each := max(8, 4*dim+1) // bytes of an id in the request or in the answer
			for rest := orders[i][starts[i][chunks.Lo]:starts[i][chunks.Hi]]; len(rest) > 0; {
				if room < 8+each {
					flush()
				}
				n := min(len(rest), max(1, (room-8)/each))
				ids = ids[:0]
				for _, index := range rest[:n] {
					ids = append(ids, lookups[i].IDs[index])
				}
				payload = (&wire.TableRows{Table: tables[i], IDs: ids}).Append(payload)
				parts, rest, room = append(parts, lookupPart{&lookups[i], dim, rest[:n]}), rest[n:], room-8-n*each
			}
		}
		flush()
	}
	return all
}

// storeRows copies the answer to a request with the given parts to the lookups. It reports whether the answer has the
// right length.
func storeRows(parts []lookupPart, eval bool, answer []byte) bool {
	values, flags := 0, 0
	for _, p := range parts {
		if values += len(p.indexes) * p.dim; eval {
			flags += len(p.indexes)
		}
	}
	if len(answer) != 4*values+flags {
		return false
	}
	rows, found := wire.ViewFloat32s(answer[:4*values]), answer[4*values:]
	for _, p := range parts {
		for _, index := range p.indexes {
			rows = rows[copy(p.to.Rows[int(index)*p.dim:][:p.dim], rows):]
			if eval {
				p.to.Found[index], found = found[0] != 0, found[1:]
			}
		}
	}
	return true
}
