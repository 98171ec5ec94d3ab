package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/base/packed"
	"tributary/internal/core/ledger"
	"tributary/internal/core/privacy"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/optim"
)

// Snapshot has the fields of [tributary/client.Snapshot], which explains them.
type Snapshot struct {
	Params     []float32
	Step       uint64
	Timeline   uint64
	Submission job.SubmissionID
	Privacy    *privacy.Report
}

// ErrRunning is returned by [Fetch] for a job that has not finished or stopped, because its parameters would change
// during the read.
var ErrRunning = errors.New("the job is running")

// Fetch implements [tributary/client.Fetch].
func Fetch(ctx context.Context, data, control comm.Conn, p *plan.Pipeline) (*Snapshot, error) {
	return Reader{Data: data, Control: control}.Fetch(ctx, p)
}

// Fetch implements [tributary/client.Worker.Fetch].
func (w *Worker) Fetch(ctx context.Context, p *plan.Pipeline) (*Snapshot, error) {
	return w.fetchInto(ctx, p, packed.Vector{})
}

// fetchInto implements [Worker.Fetch]. It writes the model to dst, unless that is empty.
func (w *Worker) fetchInto(ctx context.Context, p *plan.Pipeline, dst packed.Vector) (*Snapshot, error) {
	w.waits.enter()
	defer w.waits.leave()
	f := newFetcher(w.opts.Conn, w.opts.Control, p, optim.Eval, w.opts.Worker)
	f.submission.id = w.ses.submission.id // constant after Join, so safe to read here
	f.params = dst
	return f.fetch(ctx)
}

func readerName() string { return fmt.Sprintf("reader-%08x", rand.Uint32()) }

// FetchSlot is like [Fetch], but reads optimizer state tensor i, which has one value per parameter.
func FetchSlot(ctx context.Context, data, control comm.Conn, p *plan.Pipeline, i int) (*Snapshot, error) {
	return Reader{Data: data, Control: control}.FetchSlot(ctx, p, i)
}

func fetchPoint(ctx context.Context, data, control comm.Conn, p *plan.Pipeline, point optim.Point, name string) (*Snapshot, error) {
	return newFetcher(data, control, p, point, name).fetch(ctx)
}

func newFetcher(data, control comm.Conn, p *plan.Pipeline, point optim.Point, name string) *fetcher {
	f := &fetcher{began: time.Now(), data: data, control: control, pipe: p, point: point, name: name, submission: submissionFilter{id: p.Submission},
		inbox: make(chan *wire.Message, 256), pulls: make([]uint64, p.Layout.Chunks())}
	f.start(p.Layout.Chunks(), 0, again)
	return f
}

func (f *fetcher) fetch(ctx context.Context) (*Snapshot, error) { return f.fetchWith(ctx, f.take) }

// fetchWith reads the model, and passes every message to take.
func (f *fetcher) fetchWith(ctx context.Context, take func(*wire.Message) error) (*Snapshot, error) {
	if err := f.listening(ctx, func() error { return f.run(ctx, take) }); err != nil {
		return nil, fmt.Errorf("read the model of %q: %w", f.pipe.Spec.Name, err)
	}
	step := f.version()
	if f.live() {
		step = f.led.Next
	}
	return &Snapshot{f.params.Float32s(), f.pipe.Progress(step), f.led.Timeline, job.SubmissionID(f.submission.id), f.pipe.Privacy.Report(f.led.Spent)}, nil
}

// listening calls read while the job's messages for the fetcher arrive in its inbox.
func (f *fetcher) listening(ctx context.Context, read func() error) error {
	name := f.pipe.Spec.Name
	receive := func(_ string, m *wire.Message) {
		select {
		case f.inbox <- m:
		case <-ctx.Done():
			m.Release()
		}
	}
	for _, x := range []struct {
		conn    comm.Conn
		subject string
	}{{f.data, comm.WorkerSubject(name, f.name)}, {f.control, comm.DecisionsSubject(name)}} {
		sub, err := x.conn.Subscribe(x.subject, receive)
		if err != nil {
			return err
		}
		defer sub.Unsubscribe() // fails only when the connection has ended
	}
	return read()
}

type fetcher struct {
	data, control comm.Conn
	pipe          *plan.Pipeline
	point         optim.Point
	name          string
	submission    submissionFilter
	inbox         chan *wire.Message
	began         time.Time
	led           ledger.Follower
	hasAsked      bool // it has requested decisions
	heard         bool // the number of decisions is known
	needsEnd      bool // it reads what only a job that has ended has
	timeline      uint64
	params        packed.Vector // if empty, it is allocated when the first chunk arrives
	follows       *following    // set by Follow; if nil, the model must not change during the read
	// paused, unless it is zero, is the version to read of a running job that waits between two rounds.
	paused ledger.CheckpointID
	// pulls counts the requests for each chunk. Probes carry the count, because on a slow link many are in flight and
	// their replies do not apply to a later request.
	pulls []uint64
	download
}

// readWindow is the maximum number of outstanding chunk requests over all shards. It keeps the shards busy and stays
// far below a subscription's queue limit.
const readWindow = 16

// again is how long the fetcher waits before it retries a request.
const again = 200 * time.Millisecond

func (f *fetcher) run(ctx context.Context, take func(*wire.Message) error) error {
	every := time.NewTicker(again)
	defer every.Stop()
	f.ask()
	for f.left > 0 {
		select {
		case m := <-f.inbox:
			err := take(m)
			m.Release()
			if err != nil {
				return err
			}
		case <-every.C:
			f.ask()
		case <-ctx.Done():
			return fmt.Errorf("%s: %w", f.waiting(), ctx.Err())
		}
	}
	return nil
}

func (f *fetcher) waiting() string {
	switch {
	case !f.heard:
		return "the job's coordinator does not answer"
	case f.led.Behind() || !f.readable():
		return "the job has not ended"
	}
	for c, got := range f.got {
		if !got {
			return fmt.Sprintf("shard %d does not answer", f.shardOf(c))
		}
	}
	return ""
}

// ended reports whether the job has finished or stopped and its last checkpoint is recorded.
func (f *fetcher) ended() bool {
	s := &f.led
	return s.Finished || s.AtStop()
}

// halted reports whether an error has ended the job. A job whose tables are full has halted too, but at a checkpoint.
func (f *fetcher) halted() bool { return f.led.Halted && !protocol.Full(&f.led.State) }

// live reports whether the read can succeed while the job runs.
func (f *fetcher) live() bool { return f.pipe.Closing.Fragments > 0 && !f.needsEnd }

// latest reports whether the fetcher requests the shards' latest version instead of a specific one.
func (f *fetcher) latest() bool {
	return f.live() || f.follows != nil || f.pipe.Closing.Who == round.Each
}

// readable reports whether the job is in a state in which the fetcher may request parameters.
func (f *fetcher) readable() bool { return f.follows != nil || f.live() || f.ended() || f.atPause() }

// ask requests missing decisions and, once it has all of them, missing parameter chunks.
func (f *fetcher) ask() {
	f.fetchDecisions()
	if f.known() && f.readable() {
		f.overdue(f.all(), time.Since(f.began), again, func(_, chunk int, probe uint8) { f.request(chunk, probe) })
		f.pull()
	}
}

// known reports whether the fetcher has received all of the coordinator's decisions.
func (f *fetcher) known() bool { return f.heard && !f.led.Behind() }

func (f *fetcher) fetchDecisions() {
	if !f.heard {
		f.led.NoteMissing()
	}
	if n := f.led.Ask(time.Since(f.began), again/2); n > 0 {
		h := f.header(wire.AskNews)
		h.Seq = n
		conn := f.control
		if !f.hasAsked { // The answer comes over data. On another connection, the request could overtake the subscription.
			conn = f.data
		}
		f.hasAsked = true
		f.send(conn, comm.CoordSubject(f.pipe.Spec.Name, f.name), &h)
	}
}

// all returns a single range of all chunks, so that one request window covers all shards.
func (f *fetcher) all() []layout.Range { return []layout.Range{{Hi: len(f.got)}} }

func (f *fetcher) pull() {
	window := readWindow
	if f.live() { // readers of such jobs are often on slow links
		window = modelWindow(len(f.got)-f.left, time.Since(f.began), window)
	}
	if f.follows != nil && f.params.Len() == 0 {
		window = 1 // one chunk shows whether the shadow has changed
	}
	f.want(f.all(), window, func(_, chunk int) { f.request(chunk, 0) })
}

func (f *fetcher) request(c int, probe uint8) {
	k := f.shardOf(c)
	h := f.header(wire.Pull)
	h.Shard, h.Chunk, h.Point, h.Probe = uint32(k), uint32(c), f.point, probe
	if probe == 0 {
		f.pulls[c]++
	} else {
		h.Seq = f.pulls[c]
	}
	if k < len(f.led.Epochs) {
		h.Epoch = f.led.Epochs[k]
	}
	if h.Step = f.version(); f.latest() {
		h.Step = protocol.Latest
	}
	f.send(f.data, comm.ShardSubject(f.pipe.Spec.Name, k, f.name), &h)
}

// send publishes h on subject and ignores errors, because ask retries lost messages.
func (f *fetcher) send(c comm.Conn, subject string, h *wire.Header) {
	if err := c.Publish(subject, h, nil); err != nil {
		return
	}
}

func (f *fetcher) header(k wire.Kind) wire.Header {
	return wire.Header{Kind: k, Job: f.pipe.Spec.Name, Submission: f.submission.id, Worker: f.name, Timeline: f.led.Timeline, View: f.led.View}
}

func (f *fetcher) take(m *wire.Message) error {
	if m.Job != f.pipe.Spec.Name {
		return nil
	}
	if ok, err := f.submission.pass(&m.Header, time.Since(f.began)); !ok {
		return err
	}
	switch {
	case m.Kind == wire.News:
		return f.handleDecisions(m)
	case m.Kind == wire.Params && m.Timeline == f.led.Timeline:
		if f.chunk(m); f.follows != nil && f.follows.moves > maxMoves {
			return ErrTooFast
		}
	case m.Kind == wire.Sent && m.Timeline == f.led.Timeline && int(m.Chunk) < len(f.got) && m.Seq == f.pulls[m.Chunk]:
		f.lost(int(m.Chunk))
		f.pull()
	}
	return nil
}

func (f *fetcher) handleDecisions(m *wire.Message) error {
	f.led.NoteExists(m.Seq)
	// A beacon carries the total number of decisions. Follow does not wait for one, so it may miss the latest decision.
	if len(m.Tail) == 0 || f.follows != nil || f.paused.Timeline > 0 {
		f.heard = true
	}
	for range f.led.Read(m.Tail) {
	}
	if f.led.Finished { // The coordinator sends its latest state, so a beacon would only repeat that the job has finished.
		f.heard = true
	}
	if !f.known() {
		f.fetchDecisions()
		return nil
	}
	if f.led.Timeline != f.timeline { // chunks read before a rollback are obsolete
		f.timeline = f.led.Timeline
		f.start(len(f.got), time.Since(f.began), again)
	}
	switch {
	case f.halted():
		return fmt.Errorf("%w: %s", ErrHalted, f.led.Reason)
	case f.paused.Timeline > 0:
		return f.pullPaused()
	case f.follows != nil:
		f.follows.running = f.follows.running || !f.ended()
		f.pull()
	case f.live():
		f.pull()
	case !f.led.Stopped && !f.led.Finished && f.led.SavedSteps() < f.pipe.Steps:
		return fmt.Errorf("%w: wait until it ends, or stop it", ErrRunning)
	case f.ended():
		f.pull()
	}
	return nil
}

func (f *fetcher) chunk(m *wire.Message) {
	c := int(m.Chunk)
	if c >= len(f.got) || f.got[c] || !f.latest() && m.Step != f.version() {
		return
	}
	r := f.pipe.Layout.Chunk(c)
	if int(m.Count) != r.Len() || len(m.Tail) != 4*r.Len() || !m.Sound() || f.follows != nil && !f.follow(m) {
		return
	}
	if f.params.Len() == 0 {
		f.params = packed.Plain(make([]float32, f.pipe.Layout.P))
	}
	writeChunk(f.params, r, wire.F32, m.Tail)
	f.have(c, time.Since(f.began), again)
	f.pull()
}

func (f *fetcher) shardOf(chunk int) int {
	return shardOf(f.pipe.Layout.Shards(f.led.Shards(f.pipe.Shards)), chunk)
}

// shardOf returns the index of the shard whose range contains chunk.
func shardOf(ranges []layout.Range, chunk int) int {
	n := len(ranges)
	k := min(n-1, chunk*n/max(1, ranges[n-1].Hi))
	for chunk < ranges[k].Lo {
		k--
	}
	for chunk >= ranges[k].Hi {
		k++
	}
	return k
}
