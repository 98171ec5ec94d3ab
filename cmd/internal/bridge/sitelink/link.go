package sitelink

import (
	"context"
	"errors"
	"fmt"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/base/pieces"
)

// LinkOptions say which site joins which job.
type LinkOptions struct {
	Conn    comm.Conn
	Job     string
	Site    string
	Number  *int // Number, if not nil, is the number that the site expects to have.
	Replace bool // Replace takes the name over from a live process.
	// Patience limits the wait until the script admits the site. Nothing limits later waits.
	Patience time.Duration
	// OnWait is called now and then while the site waits for its name, or for a script that is silent or leaves it out.
	OnWait func(text string)
}

// The errors that end a link, besides the script's refusals.
var (
	ErrReplaced = errors.New("another process has taken this site's name")
	ErrOtherRun = errors.New("a new run has this name now, and a site stays with the run that it has joined: start this site again")
)

// Link is one site's end of its connection with a script. One goroutine calls its methods.
type Link struct {
	endpoint
	opts     LinkOptions
	nonce    uint64
	receiver *pieces.Receiver[partKey]
	changed  chan struct{} // has a value if wait should look at the link again

	run      uint64 // 0 until the script has admitted the site
	number   int
	budget   uint64 // the bytes of a reply that the site may send unasked
	accepted bool
	script   uint64        // the nonce of the script's process
	heard    time.Duration // when that process last sent something
	obstacle string        // why the script has not admitted the site yet
	idle     string        // why the script has no calls for the site, or empty
	needed   time.Duration // when the script last answered without such a reason
	err      error

	in    *incoming      // the script's latest parcel, or nil
	taken bool           // The caller has got that parcel.
	held  []pieces.Value // the parts of the latest parcel that has arrived
	reply *outgoing      // the reply to in, or nil
}

// Call is a parcel from the script. Its parts must not be changed.
type Call struct {
	Parts  [][]byte
	parcel *incoming
}

// Join asks the script for the site's seat, and returns the link and the script's greeting.
func Join(ctx context.Context, o LinkOptions) (_ *Link, greeting []byte, err error) {
	l := &Link{opts: o, nonce: newNonce(), changed: make(chan struct{}, 1), obstacle: "its script does not answer",
		receiver: pieces.NewReceiver[partKey](pieces.Config{Retry: probeAfter})}
	if err := l.start(o.Conn, o.Job, comm.WorkerSubject(o.Job, o.Site), l.handle, l.tick); err != nil {
		return nil, nil, err
	}
	first, err := l.Next(ctx)
	if err == nil && len(first.Parts) != 1 {
		err = fmt.Errorf("the script's greeting has %d parts", len(first.Parts))
	}
	if err != nil {
		return nil, nil, errors.Join(err, l.Close())
	}
	return l, first.Parts[0], nil
}

// Seat returns the ID of the run, and the site's number in it.
func (l *Link) Seat() (run uint64, number int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.run, l.number
}

// Accept tells the script that the site fits the greeting, and takes calls.
func (l *Link) Accept() {
	l.whileOpen(func() {
		l.accepted = true
		l.forgetParcel()
		l.attend()
	})
}

// Close tells the script that this process ends. Afterwards the link uses no memory of the caller.
func (l *Link) Close() error { return l.CloseFor("") }

// CloseFor is like Close, and also tells the script the cause, which must not quote the site's data.
func (l *Link) CloseFor(cause string) error {
	l.whileOpen(func() {
		l.send(&wire.Header{Kind: wire.Leave, Job: l.opts.Job, Worker: l.opts.Site, Seq: l.nonce, Text: cause}, nil)
		l.fail(comm.ErrClosed) // No heartbeat may follow.
	})
	return l.stop()
}

// The intervals of OnWait: it is first called after sayFirst, and the interval doubles up to sayAtLeast.
const (
	sayFirst   = 5 * time.Second
	sayAtLeast = 5 * time.Minute
)

// Next waits for the script's next call. It also ends the offer of the previous reply, whose memory the caller may then
// use again.
func (l *Link) Next(ctx context.Context) (*Call, error) {
	ticker := time.NewTicker(beatEvery)
	defer ticker.Stop()
	for sayAfter := sayFirst; ; {
		call, silence, obstacle, err := l.poll()
		switch {
		case call != nil || err != nil:
			return call, err
		case silence < sayFirst:
			sayAfter = sayFirst
		case silence >= sayAfter:
			sayAfter += min(sayAfter, sayAtLeast)
			l.opts.OnWait(fmt.Sprintf("waiting for job %q: %s", l.opts.Job, obstacle))
		}
		select {
		case <-l.changed:
		case <-ticker.C:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// poll takes the next call if it has arrived. Otherwise it says for how long and why the site has lacked its script.
func (l *Link) poll() (_ *Call, silence time.Duration, obstacle string, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.err != nil:
		return nil, 0, "", l.err
	case l.run == 0 && l.now() >= l.opts.Patience:
		return nil, 0, "", fmt.Errorf("gave up after %v: %s", l.opts.Patience, l.obstacle)
	case l.in != nil && l.in.missing == 0 && !l.taken:
		l.taken = true
		return &Call{l.in.data(), l.in}, 0, "", nil
	case l.idle != "" && l.now()-l.heard < quietAfter:
		return nil, l.now() - l.needed, l.idle, nil
	}
	return nil, l.now() - l.heard, l.obstacle, nil
}

// Reply offers the reply to a call, unless the script no longer needs it. The parts must not change until Next or Close
// has returned.
func (l *Link) Reply(call *Call, parts ...[]byte) {
	reply := &outgoing{number: call.parcel.number}
	for _, part := range parts {
		reply.parts = append(reply.parts, pieces.NewValue(part))
	}
	l.whileOpen(func() {
		if l.in == call.parcel {
			l.reply = reply
			reply.offer(l.sender(), l.budget, nil)
		}
	})
}

func (l *Link) header() *wire.Header {
	return &wire.Header{Job: l.opts.Job, Worker: l.opts.Site, Incarnation: l.nonce, Run: l.script}
}

func (l *Link) send(h *wire.Header, tail []byte) {
	l.publish(comm.CoordSubject(l.opts.Job, l.opts.Site), h, tail)
}

func (l *Link) sender() sender { return sender{*l.header(), l.send} }

func (l *Link) tick() {
	if l.err == nil {
		l.attend()
		l.askForPieces()
	}
}

// attend sends a heartbeat.
func (l *Link) attend() {
	h := l.header()
	h.Kind = wire.Attend
	h.Count = wire.Version
	if l.opts.Number != nil {
		h.Rank = uint32(min(*l.opts.Number, 1<<31)) + 1
	}
	if l.opts.Replace && l.run == 0 {
		h.Replace = 1
	}
	if l.accepted {
		h.Submission = l.run
	}
	if l.in != nil {
		h.Step = l.in.number
	}
	l.send(h, nil)
}

func (l *Link) handle(m *wire.Message) {
	if m.Incarnation != l.nonce || l.err != nil {
		return
	}
	if m.Kind == wire.Attend && m.Run != l.script {
		l.meet(m)
	}
	if m.Run != l.script || l.script == 0 {
		return
	}
	if l.now()-l.heard > quietAfter { // Requests for pieces have probably been lost.
		l.receiver.ProbeNow()
	}
	l.heard = l.now()
	switch m.Kind {
	case wire.Attend:
		l.handleAnswer(m)
	case wire.Parcel:
		l.beginParcel(m)
	case wire.ParcelPiece:
		if l.in != nil {
			l.advance(l.in.take(m, l.now()))
		}
	case wire.AskParcel:
		if l.reply != nil {
			l.reply.answer(l.sender(), m)
		}
	}
}

// meet handles an answer from a process that is not the site's script yet. The site ignores it while its own script
// answers, so that neither a late message nor a second script disturbs the run.
func (l *Link) meet(m *wire.Message) {
	switch {
	case l.script != 0 && l.now()-l.heard < quietAfter:
	case l.run != 0 && m.Submission != l.run:
		l.fail(ErrOtherRun)
	case m.Code == wire.ErrNameInUse && l.run == 0:
		l.obstacle = m.Text
	case m.Code != wire.OK:
		l.handleAnswer(m)
	default:
		l.run = m.Submission
		l.number = int(m.Rank) - 1
		l.budget = uint64(m.Count)
		l.script = m.Run
		l.obstacle = "its script is silent or cut off; this site continues when the run resumes"
		l.forgetParcel()
		l.attend()
	}
}

func (l *Link) handleAnswer(m *wire.Message) {
	l.idle = m.Text
	if l.idle == "" {
		l.needed = l.now()
	}
	switch {
	case m.Code == wire.ErrNameInUse:
		l.fail(ErrReplaced)
	case m.Code != wire.OK:
		l.fail(m.Err())
	case m.At == 1 && l.reply != nil && m.Step == l.reply.number:
		l.reply.offer(l.sender(), 0, nil)
	}
}

func (l *Link) fail(err error) {
	l.err = err
	l.wake()
}

func (l *Link) wake() {
	select {
	case l.changed <- struct{}{}:
	default:
	}
}

// forgetParcel drops the script's latest parcel, and the reply to it.
func (l *Link) forgetParcel() {
	if l.in != nil {
		l.in.drop()
	}
	l.in = nil
	l.taken = false
	l.reply = nil
}

// beginParcel starts to receive the parcel that m offers, if it is new.
func (l *Link) beginParcel(m *wire.Message) {
	if l.in != nil && m.Step <= l.in.number || l.accepted == (m.Step == greetingNumber) || !m.Sound() {
		return
	}
	offers, err := decodeOffers(m.Tail)
	if err != nil {
		l.fail(fmt.Errorf("the script has sent a malformed call: %w", err))
		return
	}
	l.forgetParcel()
	l.in = &incoming{receiver: l.receiver, number: m.Step}
	if err := l.in.begin(offers, allocate, l.held, l.now()); err != nil {
		l.fail(err)
		return
	}
	l.advance(nil)
}

// maxCallPart limits each part of a call, in bytes.
const maxCallPart = 64 << 30

func allocate(lengths []uint64) (buffers [][]byte, _ error) {
	for _, n := range lengths {
		if n > maxCallPart {
			return nil, fmt.Errorf("the script offers %d bytes in one part of a call, and a site takes %d", n, uint64(maxCallPart))
		}
		buffers = append(buffers, make([]byte, n))
	}
	return buffers, nil
}

// advance continues to receive the script's parcel. After an error it drops the parcel, which the script offers again.
func (l *Link) advance(err error) {
	switch {
	case err != nil:
		l.forgetParcel()
	case l.in.missing == 0:
		l.held = l.in.parts
		l.wake()
	default:
		l.askForPieces()
	}
}

func (l *Link) askForPieces() {
	for _, due := range l.receiver.Requests(l.now()) {
		h := l.header()
		l.in.ask(h, due)
		l.send(h, nil)
	}
}
