package sitelink

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/base/pieces"
)

// HubOptions describe a run to its [Hub].
type HubOptions struct {
	Conn   comm.Conn
	Job    string
	Run    uint64   // Run identifies the run, also after it has resumed. It is not 0.
	Sites  []string // Sites has the sites' names, by number.
	Absent []string // Absent lists the sites that will get no call. Their processes are told so, and wait.
	// Greeting describes the job. Each process of a site gets it first, and gets calls once it has accepted it.
	Greeting []byte
	// Timeout is how long a silent process keeps its name from another one that does not ask to replace it.
	Timeout time.Duration
	// Deadline, unless it is 0, is how long a call should take. The hub only reports the calls that take longer.
	Deadline time.Duration
}

// Hub is the script's end of the links to all sites. Its methods may be called concurrently.
type Hub struct {
	endpoint
	opts     HubOptions
	nonce    uint64
	greeting outgoing
	latest   uint64 // the number of the latest parcel
	seats    []*seat
	byName   map[string]*seat
	receiver *pieces.Receiver[partKey]
	refused  string // why a process was last refused for a mistake
}

// greetingNumber is the number of the first parcel to each process of a site.
const greetingNumber = 1

// seat is the place of one site in a run.
type seat struct {
	name    string
	number  int
	absent  bool
	process process
	call    *openCall // nil if the site has no call
	event   string    // what the next [News] says about the site
}

// process is what the hub knows about the site's current process.
type process struct {
	nonce uint64 // 0 if the site has no process
	heard time.Duration
	left  bool         // The site's last process has said that it ends.
	cause string       // why it has ended, if that was a mistake
	ready bool         // The process has accepted the greeting.
	holds []pieces.Ref // the parts of the latest call that it has answered
}

// openCall is a call that waits for its reply.
type openCall struct {
	outgoing
	began time.Duration
	room  Room
	reply *incoming // nil until the site has offered it
	err   error
	done  chan struct{}
}

// ErrBadReply is wrapped by the error of a call whose reply is malformed or too large.
var ErrBadReply = errors.New("its reply is refused")

// Listen starts to answer the sites of a run.
func Listen(o HubOptions) (*Hub, error) {
	h := &Hub{opts: o, nonce: newNonce(), latest: greetingNumber, byName: map[string]*seat{},
		greeting: outgoing{greetingNumber, []pieces.Value{pieces.NewValue(o.Greeting)}},
		receiver: pieces.NewReceiver[partKey](pieces.Config{Retry: probeAfter})}
	for number, name := range o.Sites {
		s := &seat{name: name, number: number, absent: slices.Contains(o.Absent, name)}
		h.seats = append(h.seats, s)
		h.byName[name] = s
	}
	return h, h.start(o.Conn, o.Job, comm.CoordAll(o.Job), h.handle, h.askForPieces)
}

// Close stops the hub. No call may be under way.
func (h *Hub) Close() error { return h.stop() }

// Call sends parts to a site, and returns the parts of its reply in the buffers that room has returned. It waits until
// ctx ends, and repeats the call for each new process of the site. A site has one call at a time.
func (h *Hub) Call(ctx context.Context, site int, parts []pieces.Value, room Room) ([][]byte, error) {
	s, c := h.seats[site], &openCall{began: h.now(), room: room, done: make(chan struct{})}
	h.whileOpen(func() {
		h.latest++
		c.outgoing = outgoing{h.latest, parts}
		s.call = c
		if s.process.ready && s.isReachable(h.now()) { // A silent process gets the offer with its next heartbeat.
			c.offer(h.sender(s), math.MaxUint64, s.process.holds)
		}
	})
	select {
	case <-c.done:
	case <-ctx.Done():
		h.whileOpen(func() {
			if s.call == c {
				h.end(s, nil)
			}
		})
		return nil, context.Cause(ctx)
	}
	if c.err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadReply, c.err)
	}
	return c.reply.data(), nil
}

// end ends the site's call.
func (h *Hub) end(s *seat, err error) {
	c := s.call
	if c.reply != nil {
		c.reply.drop()
	}
	s.call = nil
	c.err = err
	close(c.done)
}

func (h *Hub) handle(m *wire.Message) {
	switch m.Kind {
	case wire.Join:
		h.redirect(m)
		return
	case wire.Attend:
		h.attend(m)
		return
	}
	s := h.byName[m.Worker]
	if s == nil || s.process.nonce == 0 {
		return
	}
	if m.Kind == wire.Leave && m.Seq == s.process.nonce {
		h.leave(s, m.Text)
	}
	if m.Incarnation != s.process.nonce || m.Run != h.nonce {
		return
	}
	h.hear(s)
	switch m.Kind {
	case wire.AskParcel:
		if parcel := h.current(s); parcel != nil {
			parcel.answer(h.sender(s), m)
		}
	case wire.Parcel:
		h.beginReply(s, m)
	case wire.ParcelPiece:
		if s.call != nil && s.call.reply != nil {
			h.advance(s, s.call.reply.take(m, h.now()))
		}
	}
}

// hear notes a message from the site's process. After a silence, requests for pieces have probably been lost.
func (h *Hub) hear(s *seat) {
	if h.now()-s.process.heard > quietAfter {
		h.receiver.ProbeNow()
	}
	s.process.heard = h.now()
}

// replaceProcess forgets the site's process, and the part of its reply that has arrived.
func (h *Hub) replaceProcess(s *seat, next process) {
	s.process = next
	if c := s.call; c != nil && c.reply != nil {
		c.reply.drop()
		c.reply = nil
	}
}

// current returns the parcel that the site's process needs, or nil.
func (h *Hub) current(s *seat) *outgoing {
	switch {
	case !s.process.ready:
		return &h.greeting
	case s.call != nil:
		return &s.call.outgoing
	}
	return nil
}

func (h *Hub) header(s *seat) *wire.Header {
	return &wire.Header{Job: h.opts.Job, Submission: h.opts.Run, Run: h.nonce, Incarnation: s.process.nonce}
}

func (h *Hub) send(site string, header *wire.Header, tail []byte) {
	h.publish(comm.WorkerSubject(h.opts.Job, site), header, tail)
}

func (h *Hub) sender(s *seat) sender {
	return sender{*h.header(s), func(header *wire.Header, tail []byte) { h.send(s.name, header, tail) }}
}

// beginReply starts to receive the reply that m offers, if the site's call lacks one.
func (h *Hub) beginReply(s *seat, m *wire.Message) {
	c := s.call
	if c == nil || c.reply != nil || m.Step != c.number || !m.Sound() {
		return
	}
	s.process.holds = refsOf(c.parts)
	c.reply = &incoming{receiver: h.receiver, peer: s.number, number: c.number}
	offers, err := decodeOffers(m.Tail)
	if err == nil {
		err = c.reply.begin(offers, c.room, nil, h.now())
	}
	h.advance(s, err)
}

// advance ends the site's call if its reply has failed or is complete, and asks for the pieces that are due.
func (h *Hub) advance(s *seat, err error) {
	if err != nil || s.call.reply.missing == 0 {
		h.end(s, err)
	}
	h.askForPieces()
}

func (h *Hub) askForPieces() {
	for _, due := range h.receiver.Requests(h.now()) {
		s := h.seats[due.Key.peer]
		header := h.header(s)
		s.call.reply.ask(header, due)
		h.send(s.name, header, nil)
	}
}
