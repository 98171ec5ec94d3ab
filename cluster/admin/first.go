package admin

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/sync/errgroup"

	"tributary/checkpoint"
	"tributary/comm/wire"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/ledger"
	"tributary/snapshot"
)

// First is what a job begins with where its seed does not say it: the job's checkpoint of
// step 0. [SubmitFrom] brings it to the disks of the servers that will own the shards, and
// only then creates the job. So whatever happens to the process that submits, no job waits
// for it, and one that submits again sends only what is missing.
type First struct {
	// Params are the values of all parameters in the order of the model, little-endian
	// float32: [Values], or memory that is shared. It is read twice, from the beginning to
	// the end.
	Params io.ReaderAt
	// Slots name those of the rule whose values follow in Params, each for all parameters.
	// Others begin as the rule says.
	Slots []string
	// Sections are the optimizer state of rows, columns, tensors and the model. Every shard gets all of them.
	Sections []snapshot.Section
	// Ask puts requests to servers: [Over] a connection.
	Ask Asker
	// Wait is how long servers may be silent; default 30 s. How long it takes in all does
	// not matter.
	Wait time.Duration
	// Waiting, if set, hears every few seconds what is under way.
	Waiting func(string)

	made bool
	ttl  time.Duration // of its next turn; 0: turnTTL
}

func (f *First) wait() time.Duration { return cmp.Or(f.Wait, 30*time.Second) }

// Made reports whether a job was made with these parameters, and not by another process
// with its own.
func (f *First) Made() bool { return f.made }

// Values are parameters in memory, for [First].
func Values(params []float32) io.ReaderAt { return bytes.NewReader(wire.Bytes32(params)) }

// Asker puts a control request to a node, as [Ask] does.
type Asker func(ctx context.Context, node, what string, req []byte, out any) error

// Over asks over a connection.
func Over(nc *nats.Conn) Asker {
	return func(ctx context.Context, node, what string, req []byte, out any) error {
		return Ask(ctx, nc, node, what, req, out)
	}
}

// errOlder: a server of a version that reads first parameters from the broker's store,
// where there is no optimizer state.
var errOlder = errors.New("the server's program is older than this one and takes no optimizer state to begin with: update it")

const (
	sendShards = 4           // at a time
	sendPieces = 8           // in all, at most: it begins with one, and each that is answered within quickPiece adds one
	quickPiece = time.Second // behind a long queue the broker's pings are late, and the connection counts as lost
	tellEvery  = 5 * time.Second
)

// digest reads all parameters and returns what [checkpoint.Digest] does.
func (f *First) digest(l *layout.Layout) (string, error) {
	h := sha256.New()
	b, x := make([]byte, 1<<20), make([]float32, 1<<18)
	all := l.P * (1 + len(f.Slots))
	for at := 0; at < all; at += len(x) {
		x = x[:min(len(x), all-at)]
		if err := f.read(x, b, at); err != nil {
			return "", err
		}
		if i := wire.FirstNonFinite(x); i >= 0 {
			t, what := l.Find((at+i)%l.P), "parameters"
			if at+i >= l.P {
				what = "optimizer state"
			}
			return "", fmt.Errorf("first %s: tensor %q is %v at element %d: %w", what, t.Name, x[i], (at+i)%l.P-t.Offset, wire.ErrNotFinite)
		}
		h.Write(b[:4*len(x)])
	}
	for _, s := range f.Sections {
		h.Write([]byte(s.Name))
		h.Write(wire.Bytes64(s.F64))
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}

// read fills x with the parameters from at on; b is room for their bytes.
func (f *First) read(x []float32, b []byte, at int) error {
	if n, err := f.Params.ReadAt(b[:4*len(x)], 4*int64(at)); n < 4*len(x) {
		return fmt.Errorf("first parameters: only %d can be read: %w", at+n/4, err)
	}
	wire.CopyFloat32s(x, b[:4*len(x)])
	return nil
}

// sending is a first checkpoint on its way.
type sending struct {
	*First
	rec  *job.Record // placed
	lay  *layout.Layout
	way  chan struct{} // has an element for each piece that is under way, and for each that may not be yet
	held atomic.Int64  // the latter

	mu    sync.Mutex
	heard time.Time // when a server last answered; guarded by mu, as all below
	told  time.Time
	sent  int64
}

// send brings every shard's part to its owner.
func (f *First) send(ctx context.Context, rec *job.Record, p *plan.Pipeline) error {
	s := &sending{First: f, rec: rec, lay: p.Layout, way: make(chan struct{}, sendPieces), heard: time.Now(), told: time.Now()}
	for s.held.Store(sendPieces - 1); len(s.way) < sendPieces-1; {
		s.way <- struct{}{}
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(sendShards)
	for k, chunks := range p.Layout.Shards(p.Shards) {
		g.Go(func() error { return s.shard(ctx, k, chunks) })
	}
	return g.Wait()
}

// shard sends the part of shard k until its owner has all of it.
func (s *sending) shard(ctx context.Context, k int, chunks layout.Range) error {
	var why error
	for range 3 { // a disk may lose a piece, not for ever
		size, err := s.pieces(ctx, k, chunks)
		if err != nil {
			return err
		}
		if why = s.seal(ctx, k, size); why == nil || !errors.Is(why, errNotWhole) {
			return why
		}
	}
	return why
}

// pieces sends the pieces that shard k's owner lacks and returns the length of them all.
func (s *sending) pieces(ctx context.Context, k int, chunks layout.Range) (int64, error) {
	g, ctx := errgroup.WithContext(ctx)
	u := &upload{s: s, ctx: ctx, g: g, shard: k}
	err := s.stream(checkpoint.NewStream(u, k, ledger.CutID{}), chunks)
	if err == nil {
		err = u.flush()
	}
	if gerr := g.Wait(); gerr != nil {
		err = gerr // the first cause
	}
	return u.size, err
}

// stream writes the part of some chunks.
func (s *sending) stream(w *checkpoint.Stream, chunks layout.Range) error {
	var x []float32
	var b []byte
	for c := chunks.Lo; c < chunks.Hi; c++ {
		r := s.lay.Chunk(c)
		if r.Len() > len(b)/4 {
			x, b = make([]float32, r.Len()), make([]byte, 4*r.Len())
		}
		x = x[:r.Len()]
		for i, name := range append([]string{"params"}, s.Slots...) {
			if i > 0 {
				name = "slot/" + name
			}
			if err := s.read(x, b, i*s.lay.P+r.Lo); err != nil {
				return err
			}
			if err := w.Add(&snapshot.Section{Name: name, Range: r, F32: x}); err != nil {
				return err
			}
		}
	}
	for i := range s.Sections {
		if err := w.Add(&s.Sections[i]); err != nil {
			return err
		}
	}
	return w.Close()
}

// upload cuts a stream into pieces and sends those that are missing.
type upload struct {
	s     *sending
	ctx   context.Context // of its requests
	g     *errgroup.Group
	shard int
	piece []byte // being filled
	size  int64
	n     int      // pieces so far
	have  []uint32 // checksums at the owner, from piece from on
	from  int
	known bool
}

// Write implements [io.Writer].
func (u *upload) Write(b []byte) (int, error) {
	all := len(b)
	for len(b) > 0 {
		if u.piece == nil {
			u.piece = make([]byte, 0, checkpoint.PieceLen)
		}
		n := min(len(b), cap(u.piece)-len(u.piece))
		u.piece, b = append(u.piece, b[:n]...), b[n:]
		if len(u.piece) == cap(u.piece) {
			if err := u.flush(); err != nil {
				return 0, err
			}
		}
	}
	return all, nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// flush sends the piece unless the owner has it.
func (u *upload) flush() error {
	if len(u.piece) == 0 {
		return u.ctx.Err()
	}
	i, b := u.n, u.piece
	u.n, u.size = u.n+1, u.size+int64(len(b))
	if !u.known || len(u.have) == MaxSums && i == u.from+MaxSums {
		var r PartSums
		if err := u.s.ask(u.ctx, u.shard, "part-sums", PartRequest{Piece: i}, nil, &r); err != nil {
			return err
		}
		u.have, u.from, u.known = r.Sums, i, true
	}
	if i-u.from < len(u.have) && u.have[i-u.from] == crc32.Checksum(b, castagnoli) {
		u.piece = b[:0]
		u.s.progress(len(b))
		return u.ctx.Err()
	}
	u.piece = nil
	select {
	case u.s.way <- struct{}{}:
	case <-u.ctx.Done():
		return u.ctx.Err()
	}
	u.g.Go(func() error {
		defer func() { <-u.s.way }()
		began := time.Now()
		if err := u.s.ask(u.ctx, u.shard, "part-put", PartRequest{Piece: i}, b, nil); err != nil {
			return err
		}
		if time.Since(began) < quickPiece && u.s.held.Add(-1) >= 0 {
			<-u.s.way
		}
		u.s.progress(len(b))
		return nil
	})
	return u.ctx.Err()
}

var errNotWhole = errors.New("what arrived is not what was sent")

// seal waits until the owner has the part on its disk.
func (s *sending) seal(ctx context.Context, k int, size int64) error {
	for {
		var r PartSealed
		if err := s.ask(ctx, k, "part-seal", PartRequest{Bytes: size}, nil, &r); err != nil {
			return err
		}
		switch {
		case r.Whole:
			return nil
		case !r.Busy:
			return fmt.Errorf("first parameters of shard %d on %s: %w", k, s.rec.Owners[k], errNotWhole)
		}
	}
}

// ask puts a request to the owner of shard k again and again, until it is answered or no
// owner has answered anything for too long.
func (s *sending) ask(ctx context.Context, k int, what string, q PartRequest, data []byte, out any) error {
	q.Job, q.First, q.Shard = s.rec.Name, s.rec.Initial, k
	node := s.rec.Owners[k]
	for patience := 10 * time.Second; ; patience *= 2 { // what is on its way over a slow link must not come again and again
		attempt, cancel := context.WithTimeout(ctx, patience)
		err := AskPart(attempt, s.Ask, node, what, q, data, out)
		cancel()
		if err == nil {
			s.answered()
			return nil
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if refused := Refusal(""); errors.As(err, &refused) {
			return fmt.Errorf("first parameters: %s: %w", node, err)
		}
		if errors.Is(err, nats.ErrNoResponders) && s.isUp(ctx, node) {
			return fmt.Errorf("%s: %w", node, errOlder)
		}
		if silent := s.silence(); silent > s.wait() {
			return fmt.Errorf("sending the first parameters: no server has answered for %v; submitting again resumes from there: %w", silent.Round(time.Second), err)
		}
		s.tell(fmt.Sprintf("waiting for server %s, which is to take the first parameters of job %q: %v", node, s.rec.Name, err))
		if !Pause(ctx, 200*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// isUp reports whether a node answers other requests.
func (s *sending) isUp(ctx context.Context, node string) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	return s.Ask(ctx, node, "health", nil, nil) == nil
}

func (s *sending) answered() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.heard = time.Now()
}

func (s *sending) silence() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.heard)
}

// progress counts bytes that an owner has.
func (s *sending) progress(n int) {
	s.mu.Lock()
	s.sent += int64(n)
	sent := s.sent
	s.mu.Unlock()
	s.tell(fmt.Sprintf("sending the first parameters of job %q: %d of %d MB", s.rec.Name, sent/1e6, 4*int64(s.lay.P)*int64(1+len(s.Slots))/1e6))
}

// tell says something, unless it did a moment ago.
func (s *sending) tell(text string) {
	s.mu.Lock()
	due := time.Since(s.told) >= tellEvery
	if due {
		s.told = time.Now()
	}
	s.mu.Unlock()
	if due && s.Waiting != nil {
		s.Waiting(text)
	}
}
