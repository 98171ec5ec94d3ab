package pieces

import (
	"slices"
	"time"
)

const (
	// TickEvery is the interval at which the caller of an [AdaptiveWindow] ticks the calls in flight. The window counts
	// ticks instead of time, so that a pause of this process does not count against the peer.
	TickEvery = 250 * time.Millisecond

	// The pause between two probes doubles from firstProbe up to lastProbe.
	firstProbe = time.Second
	lastProbe  = 8 * time.Second
	// maxLosses is how many probes in a row may show a loss and still count as answers. A link that drops only large
	// messages then counts as silent.
	maxLosses = 3
	// slowestRate, in bytes per second, is that of two links of 0.064 Mbit/s with a broker between them.
	slowestRate = 4000
	// maxForeignBytes exceeds every answer. If more bytes arrive without one, they belong to other users of the connection.
	maxForeignBytes = 16 << 20
)

// Call is a request with its answer, either of which may carry a piece.
type Call struct {
	Peer     string        // It answers calls and probes in the order in which they were sent.
	Bytes    int           // the expected length of the piece; 0 if there is none
	Patience time.Duration // the shortest silence after which the call is given up
	Longest  time.Duration // unless it is 0, the longest silence that a slow link can explain

	number  uint64 // counts the attempts of all calls
	greets  bool
	sent    departure
	waited  time.Duration // as the oldest call in flight
	probeAt time.Duration // the value of waited at which a probe is due
}

// Greets reports whether the caller must send a probe in place of c, because no peer has answered yet.
func (c *Call) Greets() bool { return c.greets }

// Probe is a small request whose answer travels behind those of the earlier calls to its peer.
type Probe struct {
	peer  string
	after uint64
}

// Signs is what the caller knows about a peer besides its answers.
type Signs struct {
	Monitored bool   // The peer sends heartbeats while it is well.
	Beating   bool   // Those heartbeats arrive.
	Received  uint64 // the bytes that have arrived on the connection since the last tick, also of incomplete messages
}

// AdaptiveWindow is the flow control of checkpoint bytes on one link. It decides when a call is sent, when it is lost,
// and when the link is silent. No call is repeated merely because it is late. The zero value is ready for use.
type AdaptiveWindow struct {
	link    linkEstimate
	waiting []*Call
	flying  []*Call // oldest first
	number  uint64  // of the latest attempt
	greeted bool    // A peer has answered.
	losses  int     // the probes that have shown a loss since the last answer to a call
	silence silence
}

// silence describes the time since the latest answer.
type silence struct {
	length   time.Duration // less the time that the received bytes explain
	unbeaten time.Duration // since the latest heartbeat
	received uint64
}

// Limit returns how many bytes may be in flight. One piece may always be, whatever its length.
func (w *AdaptiveWindow) Limit() int { return w.link.limit }

// Add puts c at the end of the calls that wait for room.
func (w *AdaptiveWindow) Add(c *Call) { w.waiting = append(w.waiting, c) }

// Next returns a call that must be sent now, or nil.
func (w *AdaptiveWindow) Next(now time.Duration) *Call {
	if len(w.waiting) == 0 || !w.hasRoom(w.waiting[0]) {
		return nil
	}
	if len(w.flying) == 0 && w.losses == 0 {
		w.silence = silence{}
	}
	c := w.waiting[0]
	w.number++
	c.number = w.number
	c.greets = !w.greeted && c.Bytes > 0
	c.sent = w.link.depart(w.flyingBytes() == 0, now)
	c.waited, c.probeAt = 0, firstProbe
	w.waiting = w.waiting[1:]
	w.flying = append(w.flying, c)
	return c
}

func (w *AdaptiveWindow) hasRoom(c *Call) bool {
	flying := w.flyingBytes()
	return c.Bytes == 0 || flying == 0 || flying+c.Bytes <= w.link.limit
}

func (w *AdaptiveWindow) flyingBytes() (sum int) {
	for _, c := range w.flying {
		sum += c.Bytes
	}
	return sum
}

// Answered records the answer to c, which has moved a piece of the given length. The caller then removes or repeats c.
func (w *AdaptiveWindow) Answered(c *Call, bytes int, now time.Duration) {
	if !slices.Contains(w.flying, c) {
		return
	}
	w.link.arrive(c.sent, bytes, now)
	w.greeted = true
	w.losses = 0
	w.silence = silence{}
}

// Remove forgets c.
func (w *AdaptiveWindow) Remove(c *Call) {
	isC := func(other *Call) bool { return other == c }
	w.waiting = slices.DeleteFunc(w.waiting, isC)
	w.flying = slices.DeleteFunc(w.flying, isC)
}

// Repeat makes c, which was in flight, the next call to be sent.
func (w *AdaptiveWindow) Repeat(c *Call) {
	if slices.Contains(w.flying, c) {
		w.Remove(c)
		w.waiting = slices.Insert(w.waiting, 0, c)
	}
}

// Tick notes that c has been in flight for another [TickEvery]. It returns a probe if one must be sent to the peer of c,
// and reports whether the link is silent. Only the ticks of the oldest call count.
func (w *AdaptiveWindow) Tick(c *Call, signs Signs) (probe *Probe, silent bool) {
	if len(w.flying) == 0 || w.flying[0] != c {
		return nil, false
	}
	w.silence.tick(signs)
	crossing := w.crossingTime(c, signs)
	if c.Longest > 0 {
		crossing = min(crossing, c.Longest)
	}
	if w.silence.length >= max(c.Patience, crossing) {
		return nil, true
	}
	c.waited += TickEvery
	if c.waited < c.probeAt {
		return nil, false
	}
	c.probeAt += min(c.waited, lastProbe)
	return &Probe{c.Peer, w.number}, false
}

func (s *silence) tick(signs Signs) {
	s.length += TickEvery
	s.unbeaten += TickEvery
	s.received += signs.Received
	if signs.Beating {
		s.unbeaten = 0
	}
	if s.received <= maxForeignBytes {
		s.length = max(0, s.length-atSlowestRate(int(signs.Received)))
	}
}

// crossingTime returns how long a silence the pieces in flight can explain.
func (w *AdaptiveWindow) crossingTime(oldest *Call, signs Signs) time.Duration {
	if !w.greeted {
		return 0
	}
	longest := slices.MaxFunc(w.flying, func(a, b *Call) int { return a.Bytes - b.Bytes }).Bytes
	mayBeSlow := !w.link.hasCarried(longest)
	if signs.Monitored {
		mayBeSlow = w.silence.unbeaten < oldest.Patience
		longest = max(longest, 2*Len) // A short piece may wait behind one that the peer sends to another server.
	}
	if mayBeSlow {
		return atSlowestRate(longest)
	}
	return min(4*w.link.latest, atSlowestRate(longest))
}

func atSlowestRate(bytes int) time.Duration {
	return time.Duration(bytes) * (time.Second / slowestRate)
}

// Lost handles the answer to p. It returns the calls that would have been answered first, and which are therefore lost.
func (w *AdaptiveWindow) Lost(p *Probe) (lost []*Call) {
	for _, c := range w.flying {
		if c.Peer == p.peer && c.number <= p.after {
			lost = append(lost, c)
		}
	}
	if len(lost) == 0 {
		return nil
	}
	w.link.shrink()
	w.losses++
	if w.losses <= maxLosses {
		w.silence = silence{}
	}
	return lost
}

// GiveUp forgets all calls and all measurements, after a tick of c has found the link silent. It returns the calls.
func (w *AdaptiveWindow) GiveUp(c *Call) []*Call {
	if !slices.Contains(w.flying, c) {
		return nil
	}
	all := slices.Concat(w.flying, w.waiting)
	*w = AdaptiveWindow{number: w.number}
	return all
}
