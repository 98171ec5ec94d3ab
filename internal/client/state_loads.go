package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/pieces"
	"tributary/measure"
)

// This file fetches the stored states of ranks. The head and the body are requested separately. A shard answers with a
// short part itself, and offers a longer one.

// stateKey names one part of the state that a rank had before a step.
type stateKey struct {
	rank int
	step uint64
	part wire.StatePart
}

// loadedState is the result of a request for a part of a state.
type loadedState struct {
	come bool
	data []byte
	err  error
}

// stateLoads holds the parts of states that were requested, are arriving or have arrived.
type stateLoads struct {
	loaded   map[stateKey]loadedState
	receiver *pieces.Receiver[stateKey] // nil before the first offer
	lastNorm stepNorm
}

// LoadState returns the messages that request the opaque application state that rank had before step, without its
// body. In a job with rounds this is the state of the rank's current client, and is available only while the
// application holds the work. The caller repeats the call until [Session.Loaded] returns the state.
func (s *Session) LoadState(rank int, step uint64, now time.Duration) []Out {
	return s.loadState(stateKey{rank, step, wire.StateHead}, now)
}

// LoadStateBody is like [Session.LoadState] for the body of the state, which [Session.LoadedBody] returns.
func (s *Session) LoadStateBody(rank int, step uint64, now time.Duration) []Out {
	return s.loadState(stateKey{rank, step, wire.StateBody}, now)
}

func (s *Session) loadState(k stateKey, now time.Duration) []Out {
	s.beginCall(now)
	if s.plan == nil || k.rank < 0 || k.rank >= s.plan.Ranks {
		return nil
	}
	s.ranks.requestState(k)
	return s.outs
}

// Loaded returns, once, the state that LoadState requested; ok is false until it has arrived. The caller owns the
// bytes. The error is wire.ErrGone if the shard holds no such state.
func (s *Session) Loaded(rank int, step uint64) (state []byte, ok bool, err error) {
	return s.ranks.takeState(stateKey{rank, step, wire.StateHead})
}

// LoadedBody is like [Session.Loaded] for [Session.LoadStateBody].
func (s *Session) LoadedBody(rank int, step uint64) (body []byte, ok bool, err error) {
	return s.ranks.takeState(stateKey{rank, step, wire.StateBody})
}

func (rs *rankSet) requestState(k stateKey) {
	rs.dropLoads(func(old stateKey) bool { return old.rank == k.rank && old.part == k.part && old != k }) // The caller has abandoned them.
	_, arriving := rs.loadProgress(k)
	switch {
	case rs.plan.Clients > 0 && rs.issuedFor(k.rank, k.step) == nil: // Another client has taken the rank.
		rs.endLoad(k, nil, wire.ErrGone)
	case !rs.loaded[k].come && !arriving:
		rs.loaded[k] = loadedState{}
		rs.toShard(rs.keeper(k.rank), rs.loadHeader(wire.AskState, k), nil)
	}
}

func (rs *rankSet) loadHeader(kind wire.Kind, k stateKey) wire.Header {
	h := rs.header(kind)
	h.Rank, h.Step = uint32(k.rank), k.step
	k.part.Put(&h)
	return h
}

// dropLoads forgets the requests and results that drop selects.
func (l *stateLoads) dropLoads(drop func(stateKey) bool) {
	maps.DeleteFunc(l.loaded, func(k stateKey, _ loadedState) bool { return drop(k) })
	if l.receiver != nil {
		l.receiver.DropIf(drop)
	}
}

// dropRefusals forgets the refusals that no caller has taken. A state that was missing for abandoned work, as after a
// rollback, may exist when new work needs it.
func (l *stateLoads) dropRefusals() {
	maps.DeleteFunc(l.loaded, func(_ stateKey, x loadedState) bool { return x.err != nil })
}

// endLoad records the result of request k.
func (l *stateLoads) endLoad(k stateKey, data []byte, err error) {
	l.dropLoads(func(other stateKey) bool { return other == k })
	l.loaded[k] = loadedState{come: true, data: data, err: err}
}

// loadProgress describes the transfer of k, and reports whether it is under way.
func (l *stateLoads) loadProgress(k stateKey) (pieces.Progress, bool) {
	if l.receiver == nil {
		return pieces.Progress{}, false
	}
	return l.receiver.Progress(k)
}

// isReceiving reports whether any state is arriving in pieces.
func (l *stateLoads) isReceiving() bool { return l.receiver != nil && l.receiver.Len() > 0 }

// probeLoads makes the transfers find out at once what they have lost.
func (l *stateLoads) probeLoads() {
	if l.receiver != nil {
		l.receiver.ProbeNow()
	}
}

func (l *stateLoads) takeState(k stateKey) (state []byte, ok bool, err error) {
	x := l.loaded[k]
	if !x.come {
		return nil, false, nil
	}
	delete(l.loaded, k)
	if x.err != nil {
		err = fmt.Errorf("state of rank %d at step %d: %w", k.rank, k.step, x.err)
	}
	return x.data, true, err
}

// awaits reports whether the request k waits for the State or StatePiece m.
func (rs *rankSet) awaits(k stateKey, m *wire.Message) bool {
	if r := rs.served[k.rank]; rs.plan.Clients > 0 && (r == nil || m.View < r.since) {
		return false // the state belongs to the rank's previous client
	}
	x, asked := rs.loaded[k]
	// A request that left before the worker had heard of a failover or a rollback counts as lost, and is repeated.
	outdated := m.Code == wire.ErrStaleEpoch || m.Code == wire.ErrStaleTimeline
	return asked && !x.come && m.Sound() && !m.Code.Retry() && !outdated
}

func stateKeyOf(m *wire.Message) stateKey {
	part, _ := wire.StatePartOf(&m.Header)
	return stateKey{int(m.Rank), m.Step, part}
}

// handleState handles a shard's answer to a request for a part of a state.
func (rs *rankSet) handleState(m *wire.Message) {
	var refusal error
	ref, offered := wire.OfferOf(&m.Header)
	if m.Code != wire.OK && !offered {
		refusal = m.Code
	}
	k := stateKeyOf(m)
	if k.rank == 0 && rs.awaits(k, m) {
		rs.lastNorm = stepNorm{k.step, normOf(m)}
	}
	switch {
	case !rs.awaits(k, m):
	case offered:
		rs.beginTransfer(k, ref)
	default:
		rs.endLoad(k, slices.Clone(m.Tail), refusal)
	}
}

// beginTransfer starts to fetch the offered part k, unless it exceeds the memory budget.
func (rs *rankSet) beginTransfer(k stateKey, ref pieces.Ref) {
	if _, arriving := rs.loadProgress(k); arriving {
		return // If the shard now holds another value, it refuses the next request for this one.
	}
	if err := rs.plan.CheckStateLen(int64(min(ref.Len, 1<<62))); err != nil {
		rs.endLoad(k, nil, err)
		return
	}
	if rs.receiver == nil {
		rs.receiver = pieces.NewReceiver[stateKey](pieces.Config{PieceLen: rs.plan.PieceLen, Retry: rs.cfg.Retry})
	}
	rs.receiver.Begin(k, ref, make([]byte, ref.Len), rs.now)
	rs.requestPieces()
}

// handleStatePiece handles a shard's answer to a request for a piece.
func (rs *rankSet) handleStatePiece(m *wire.Message) {
	k := stateKeyOf(m)
	progress, arriving := rs.loadProgress(k)
	if ref, _ := wire.OfferOf(&m.Header); !rs.awaits(k, m) || !arriving || ref != progress.Ref {
		return
	}
	outcome, value := pieces.Mismatch, pieces.Value{}
	if reply, ok := wire.PieceReplyOf(m); ok {
		rs.stats.BytesIn += uint64(len(reply.Data))
		value, outcome = rs.receiver.Take(k, reply, rs.now)
	}
	switch outcome {
	case pieces.Incomplete:
		rs.partial = true
	case pieces.Complete:
		rs.endLoad(k, value.Data, nil)
	case pieces.Mismatch: // The shard no longer gives out that value. A new request gets the reason, or the present value.
		rs.receiver.Drop(k)
		rs.requestState(k)
	}
	rs.requestPieces()
}

// requestPieces sends the requests and probes of the transfers that are due.
func (rs *rankSet) requestPieces() {
	if !rs.isReceiving() {
		return
	}
	for _, q := range rs.receiver.Requests(rs.now) {
		h := rs.loadHeader(wire.AskStatePiece, q.Key)
		wire.PieceRequest(q.Request).Put(&h)
		rs.toShard(rs.keeper(q.Key.rank), h, nil)
	}
}

func (c *core) describeTransfer(verb string, rank int, done, total uint64) string {
	return fmt.Sprintf("%s the state of %s: %s", verb, c.led.Round.Who(rank), measure.FormatProgress(int64(done), int64(total)))
}

// LoadState implements [tributary/client.Worker.LoadState].
func (w *Worker) LoadState(ctx context.Context, rank int, step uint64) ([]byte, error) {
	return w.loadState(ctx, stateKey{rank, step, wire.StateHead})
}

// LoadStateBody implements [tributary/client.Worker.LoadStateBody].
func (w *Worker) LoadStateBody(ctx context.Context, rank int, step uint64) ([]byte, error) {
	return w.loadState(ctx, stateKey{rank, step, wire.StateBody})
}

func (w *Worker) loadState(ctx context.Context, k stateKey) (state []byte, err error) {
	load := stateWait{key: k}
	try := func() (done bool) {
		if state, done, err = w.ses.ranks.takeState(k); done {
			return true
		}
		if err = w.ses.err; err != nil {
			return true
		}
		var outs []Out
		outs, err = load.poll(w.ses, w.now())
		w.send(outs)
		return err != nil
	}
	describe := func() (text string, quiet bool) {
		if w.call(ctx, func() { text = load.describe(w.ses) }) != nil || text != "" {
			return text, false
		}
		return w.waitToReport()
	}
	if err = errors.Join(w.waitAndTell(ctx, try, w.opts.OnWait, describe), err); err != nil {
		// The transfer must not continue. The call fails only if the worker has ended.
		_ = w.call(context.WithoutCancel(ctx), func() { w.ses.ranks.dropLoads(func(other stateKey) bool { return other == k }) })
	}
	return state, err
}

const (
	// statePatience is how long a worker waits for a state while it receives nothing.
	statePatience = 30 * time.Second
	// slowestPiece is added during a transfer. It is the time that a piece takes on the slowest supported link, 8 kB/s.
	slowestPiece = pieces.Len / 8000 * time.Second
	// firstStateRetry is the wait before a request for a state is repeated. It doubles, because the reply may be in transit.
	firstStateRetry = 200 * time.Millisecond
)

// stateWait holds the timers of a caller that waits for a part of a state.
type stateWait struct {
	key          stateKey
	received     uint64        // the session's BytesIn at the time moved
	moved, asked time.Duration // the times of the latest progress, and of the latest request
	retry        time.Duration // 0 before the first request
}

// poll returns the request for the state if it is due, or an error if nothing has arrived for too long. The parameters
// and other states share the link, so their bytes count as progress.
func (x *stateWait) poll(s *Session, now time.Duration) ([]Out, error) {
	if x.retry == 0 || s.stats.BytesIn != x.received {
		x.received, x.moved = s.stats.BytesIn, now
	}
	patience := statePatience
	if s.ranks.isReceiving() {
		patience += slowestPiece
	}
	if now-x.moved > patience {
		return nil, fmt.Errorf("state of rank %d at step %d: nothing has arrived for %v: %w", x.key.rank, x.key.step, patience, context.DeadlineExceeded)
	}
	if _, arriving := s.ranks.loadProgress(x.key); arriving {
		x.asked, x.retry = now, firstStateRetry
	}
	if x.retry != 0 && now-x.asked <= x.retry {
		return nil, nil
	}
	x.asked, x.retry = now, max(firstStateRetry, 2*x.retry)
	return s.loadState(x.key, now), nil
}

// describe returns the progress of the transfer for users, or "" if none is under way.
func (x *stateWait) describe(s *Session) string {
	if p, arriving := s.ranks.loadProgress(x.key); arriving {
		return s.describeTransfer("receiving", x.key.rank, p.Received, p.Ref.Len)
	}
	return ""
}
