package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"tributary/checkpoint"
	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/base/pieces"
	"tributary/internal/base/pieces/flow"
	"tributary/internal/core/ledger"
	"tributary/internal/server/host"
)

// maxCopy bounds the copy of a shard on a server that does not know its memory.
const maxCopy = 1 << 40

// transfers copies a job's checkpoint files between servers. The receiving server requests a file piece by piece.
type transfers struct {
	job         *jobRun
	addressWait time.Duration
	isFit       func(server string) bool
	copies      *shardCopies

	mu    sync.Mutex
	waits map[uint64]chan *wire.Message // by the number of a request; guarded by mu
	ways  map[string]*way               // by server; guarded by mu
}

func newTransfers(r *jobRun) *transfers {
	return &transfers{job: r, addressWait: addressWait, isFit: r.hearsFit,
		waits: map[uint64]chan *wire.Message{}, ways: map[string]*way{},
		copies: &shardCopies{job: r, all: map[ledger.Part]*shardCopy{}}}
}

// handle serves another server's request for a piece of a checkpoint file, or passes a reply to the goroutine that
// waits for it.
func (t *transfers) handle(subject string, m *wire.Message) {
	switch {
	case comm.Allowed(subject, &m.Header) != nil || m.Job != t.job.rec.Name || m.OtherSubmission(t.job.pipe.Submission):
	case m.Kind == wire.AskPiece:
		t.give(&m.Header)
	case m.Kind == wire.AskAddress:
		t.admit(&m.Header)
	default:
		t.mu.Lock()
		defer t.mu.Unlock()
		select {
		case t.waits[m.Seq] <- m:
			return
		default:
		}
	}
	m.Release()
}

var pieceBuffers = sync.Pool{New: func() any { return new([checkpoint.PieceLen]byte) }}

func (t *transfers) give(q *wire.Header) {
	buf := pieceBuffers.Get().(*[checkpoint.PieceLen]byte)
	defer pieceBuffers.Put(buf)
	readAt := t.copies.readAt
	if !wire.HandedOverOf(q).Is {
		readAt = t.job.folder().ReadAt
	}
	piece, size, err := readAt(ledger.Part{Cut: ledger.CheckpointID{Timeline: q.Timeline, Step: q.Step}, Shard: int(q.Shard)}, buf[:], int64(q.At))
	h := wire.Header{Kind: wire.Piece, Seq: q.Seq}
	wire.FileRange{Offset: q.At, FileSize: uint64(size)}.Put(&h)
	o := &t.job.node.opts
	if err != nil {
		h.Code, h.Text, piece = wire.ErrGone, err.Error(), nil
	} else if q.At == 0 {
		h.Text = o.Direct
	}
	if err == nil {
		t.job.bytesMoved.Store(true)
	}
	t.send(o.Data, q.Worker, h, piece)
}

func (t *transfers) send(conn comm.Conn, to string, h wire.Header, payload []byte) {
	o := &t.job.node.opts
	h.Job, h.Submission, h.Worker = t.job.rec.Name, t.job.pipe.Submission, o.Name
	if err := conn.Publish(comm.FilesSubject(h.Job, to, o.Name), &h, payload); err != nil {
		t.job.log.Debug("not sent", "kind", h.Kind, "err", err)
	}
}

// copy downloads the file of the checkpoint part p from the server named from, and writes it to w.
func (t *transfers) copy(ctx context.Context, w io.WriterAt, p ledger.Part, from string) error {
	return t.download(ctx, askFor(p), from, func(piece []byte, at, _ uint64) error {
		_, err := w.WriteAt(piece, int64(at))
		return err
	})
}

// fetchCopy downloads the copy p of a handover from the memory of the server named from, and verifies it.
func (t *transfers) fetchCopy(ctx context.Context, p ledger.Part, from string) (bytes []byte, err error) {
	q := askFor(p)
	wire.HandedOver{Is: true}.Put(&q)
	err = t.download(ctx, q, from, func(piece []byte, at, size uint64) error {
		if at == 0 && size <= uint64(cmp.Or(t.job.node.opts.Memory, maxCopy)) { // The other pieces are requested later.
			bytes = make([]byte, size)
		}
		if size != uint64(len(bytes)) {
			return fmt.Errorf("%w: a copy of %d bytes", checkpoint.ErrCorrupt, size)
		}
		copy(bytes[at:], piece)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return bytes, verifyCopy(bytes)
}

func askFor(p ledger.Part) wire.Header {
	return wire.Header{Kind: wire.AskPiece, Timeline: p.Cut.Timeline, Step: p.Cut.Step, Shard: uint32(p.Shard)}
}

// pieceSink stores the piece at a byte offset of a download of the given size. Calls may be concurrent.
type pieceSink func(piece []byte, at, size uint64) error

// download requests all pieces of what q names from the server named from, and passes them to w.
func (t *transfers) download(ctx context.Context, q wire.Header, from string, w pieceSink) error {
	way := t.enter(from)
	defer way.leave(ctx)
	if t.hasLargeModel() { // Otherwise the first pieces of many shards' files would add up to much of the model.
		t.connect(ctx, way, from, "")
	}
	first, err := t.piece(ctx, way, w, q, from, 0, int(way.firstPiece.Load()))
	size := wire.FileRangeOf(&first).FileSize
	if err == nil {
		way.firstPiece.Store(int64(min(size, checkpoint.PieceLen)))
	}
	if err != nil || size <= checkpoint.PieceLen {
		return err
	}
	if first.Text != "" {
		t.connect(ctx, way, from, first.Text)
	}
	var requested flow.Queue[wire.Header]
	defer requested.Clear()
	for next := uint64(checkpoint.PieceLen); err == nil && (next < size || requested.Len() > 0); {
		at, bytes := next, int(min(size-next, checkpoint.PieceLen))
		if bytes == 0 || !requested.HasRoom(way.link, bytes) {
			_, err = requested.Take()
			continue
		}
		requested.Start(ctx, way.link, bytes, func(ctx context.Context) (wire.Header, error) {
			return t.piece(ctx, way, w, q, from, at, bytes)
		})
		next += uint64(bytes)
	}
	return err
}

// hasLargeModel reports whether the parameters fill more than a piece. A smaller model costs the broker less than new
// connections would cost the servers.
func (t *transfers) hasLargeModel() bool {
	l := t.job.pipe.Layout
	return l != nil && 4*l.P > checkpoint.PieceLen
}

// piece downloads the piece at byte offset at of what q names, passes it to w and returns the reply's header.
// bytes is the piece's expected length.
func (t *transfers) piece(ctx context.Context, way *way, w pieceSink, q wire.Header, from string, at uint64, bytes int) (wire.Header, error) {
	var reply *wire.Message
	err := way.link.Do(ctx, flow.Request{
		Call: pieces.Call{Peer: from, Bytes: bytes, Patience: flow.Patience},
		Send: func(ctx context.Context) (_ int, err error) {
			if reply, err = t.ask(ctx, way, q, from, at); err != nil {
				return 0, err
			}
			return len(reply.Tail), nil
		},
		Probe: func(ctx context.Context) error {
			refusal, err := t.ask(ctx, way, q, from, probeOffset)
			if err == nil {
				refusal.Release()
			}
			return err
		},
	})
	if err != nil {
		return wire.Header{}, err
	}
	return storePiece(w, reply, at)
}

// probeOffset lies beyond the end of every file, so servers of all releases answer a request for it with a short error.
const probeOffset = 1 << 62

// ask sends one request for the piece at byte offset at, and waits for the reply until ctx ends.
func (t *transfers) ask(ctx context.Context, way *way, q wire.Header, from string, at uint64) (*wire.Message, error) {
	q.At = at
	q.Seq = rand.Uint64()
	answer, done := t.expect(q.Seq)
	defer done()
	t.send(cmp.Or(way.direct(), t.job.node.opts.Control), from, q, nil)
	select {
	case m := <-answer:
		return m, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// storePiece writes the piece in the reply m to w at byte offset at. It releases m, and returns its header.
func storePiece(w pieceSink, m *wire.Message, at uint64) (h wire.Header, err error) {
	defer m.Release()
	if m.Code != wire.OK {
		return h, errors.New(m.Text)
	}
	size := wire.FileRangeOf(&m.Header).FileSize
	if size < at || uint64(len(m.Tail)) != min(size-at, checkpoint.PieceLen) {
		return h, fmt.Errorf("%w: a piece of %d bytes at %d of %d", checkpoint.ErrCorrupt, len(m.Tail), at, size)
	}
	return m.Header, w(m.Tail, at, size)
}

// hearsFit reports whether the named server sends heartbeats that report no fault.
func (r *jobRun) hearsFit(server string) (fit bool) {
	if d := r.host.Load(); d != nil {
		d.look(func(h *host.Host) { fit = h.HearsFit(server) })
	}
	return fit
}

// expect registers a request number and returns the channel that receives its reply. The caller must call done to
// unregister it.
func (t *transfers) expect(request uint64) (answer chan *wire.Message, done func()) {
	answer = make(chan *wire.Message, 1)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.waits[request] = answer
	return answer, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.waits, request)
		if len(answer) > 0 {
			(<-answer).Release()
		}
	}
}
