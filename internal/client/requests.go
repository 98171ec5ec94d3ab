package client

import (
	"time"

	"tributary/comm/wire"
)

// requestWindow is the number of requests for rows that may be in flight to one shard.
const requestWindow = 4

// rowRequest is a Lookup or Scan message that waits for its answer.
type rowRequest struct {
	h        wire.Header // only the fields that are specific to the kind, and Shard
	payload  []byte
	take     func(m *wire.Message) bool // stores the answer and reports whether it was valid
	inFlight bool
	answered bool
}

// requests delivers a batch of requests for rows within one timeline. An overdue request is not simply repeated, because
// its answer may still be in transit. A probe follows it instead, whose answer takes the same route.
type requests struct {
	all   []rowRequest
	first uint64 // the sequence number of all[0]
	left  int
	since time.Duration // time of the last answer or probe
	wait  time.Duration // timeout, counted from since
	err   error         // a refusal that no retry can fix
}

// sender sends a request to the shard that h names, and adds the header fields that all messages have.
type sender func(h wire.Header, payload []byte)

func newRequests(all []rowRequest, first uint64, now, wait time.Duration) *requests {
	for i := range all {
		all[i].h.Seq, all[i].h.CRC = first+uint64(i), wire.Checksum(all[i].payload)
	}
	return &requests{all: all, first: first, left: len(all), since: now, wait: wait}
}

// done reports whether all requests are answered, or one has failed.
func (r *requests) done() bool { return r.left == 0 || r.err != nil }

// send sends the requests that the windows allow. The requests to one shard must be adjacent in r.all.
func (r *requests) send(to sender) {
	open := 0
	for i := range r.all {
		x := &r.all[i]
		if i > 0 && x.h.Shard != r.all[i-1].h.Shard {
			open = 0
		}
		if x.answered || r.err != nil {
			continue
		}
		if open++; open <= requestWindow && !x.inFlight {
			x.inFlight = true
			wire.Attempt{Number: wire.AttemptOf(&x.h).Number + 1}.Put(&x.h)
			to(x.h, x.payload)
		}
	}
}

// probe probes the requests in flight if the timeout has expired, and reports whether it had. The timeout then doubles,
// up to longest.
func (r *requests) probe(now, longest time.Duration, to sender) bool {
	if r.done() || now-r.since < r.wait {
		return false
	}
	r.since, r.wait = now, min(2*r.wait, longest)
	for i := range r.all {
		if h := r.all[i].h; r.all[i].inFlight {
			h.Probe, h.CRC = 1, 0
			to(h, nil)
		}
	}
	return true
}

// handle processes the Found message m. After a temporary refusal, the request stays in flight until the next probe.
func (r *requests) handle(m *wire.Message, now time.Duration) {
	if m.Seq-r.first >= uint64(len(r.all)) {
		return
	}
	switch x := &r.all[m.Seq-r.first]; {
	case x.answered || m.Shard != x.h.Shard || m.Step != x.h.Step:
	case m.Code == wire.ErrGone, m.Code == wire.ErrHalted, m.Code == wire.ErrBadShape, m.Code == wire.ErrTooLarge:
		r.err = m.Err()
	case m.Code != wire.OK:
	case m.Probe != 0:
		x.inFlight = x.inFlight && wire.AttemptOf(&m.Header) != wire.AttemptOf(&x.h)
	case m.Sound() && x.take(m):
		x.answered, x.inFlight = true, false
		r.left, r.since = r.left-1, now
	}
}

// awaits reports whether shard k has not answered all of its requests.
func (r *requests) awaits(k int) bool {
	for i := range r.all {
		if x := &r.all[i]; int(x.h.Shard) == k && !x.answered {
			return true
		}
	}
	return false
}
