package ledger

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"tributary/internal/bounded"
)

// Record is all that a job's decisions amount to: what the coordination store holds, what a
// coordinator starts from, and what a process takes that missed some. A decision exists once
// it stands in the record.
type Record struct {
	State // without Last
	// Expected is, by rank, the step for which a contribution is still expected that may come
	// too late for it; −1: none is. Nil where late ones never count.
	Expected []int64
	Last     *Decision // the newest one, whole; nil in an answer to a process that missed some
}

// recordFormat is the version of what [Record.Encode] writes.
const recordFormat = 1

// recordPrefix begins every record. A decision has another first field, and a number, which
// programs up to commit adb19cc look for.
var recordPrefix = []byte(`{"record":`)

// written is a record as JSON. A member stands in it once, ranks name it by its place.
type written struct {
	Format   int             `json:"record"`
	Workers  []string        `json:"workers,omitempty"` // of members,
	Incs     []uint64        `json:"incs,omitempty"`    // and their incarnations
	State    *State          `json:"state"`
	Ranks    []int           `json:"ranks,omitempty"`
	Counted  []int           `json:"counted,omitempty"`
	Pulled   []uint64        `json:"pulled,omitempty"` // of those counted
	Closed   []writtenClosed `json:"closed,omitempty"`
	Expected []int64         `json:"expected,omitempty"`
	Last     *Decision       `json:"last,omitempty"` // without its ranks
	Of       []int           `json:"of,omitempty"`   // which are these
}

type writtenClosed struct {
	Step  uint64 `json:"step"`
	Ranks []int  `json:"ranks"`
	Round *Round `json:"round,omitempty"`
}

// Encode is the record as it is stored and sent.
func (r *Record) Encode() []byte {
	var all members
	w := written{Format: recordFormat, State: &r.State, Ranks: all.places(r.Ranks), Expected: r.Expected}
	for _, c := range r.Counted {
		w.Counted = append(w.Counted, all.place(c.By))
		w.Pulled = append(w.Pulled, c.Pulled)
	}
	for _, c := range r.Closed {
		w.Closed = append(w.Closed, writtenClosed{c.Step, all.places(c.Ranks), c.Round})
	}
	if r.Last != nil {
		last := *r.Last
		w.Last, w.Of, last.Ranks = &last, all.places(last.Ranks), nil
	}
	w.Workers, w.Incs = all.workers, all.incs
	b, err := json.Marshal(&w)
	if err != nil {
		panic(err) // no field can fail to encode
	}
	return b
}

// members numbers the workers that a record names.
type members struct {
	workers []string
	incs    []uint64
	at      map[Member]int
}

func (a *members) place(m Member) int {
	if m == (Member{}) {
		return -1
	}
	i, known := a.at[m]
	if !known {
		if a.at == nil {
			a.at = map[Member]int{}
		}
		i = len(a.incs)
		a.at[m], a.workers, a.incs = i, append(a.workers, m.Worker), append(a.incs, m.Incarnation)
	}
	return i
}

func (a *members) places(ms []Member) []int {
	if ms == nil {
		return nil
	}
	out := make([]int, len(ms))
	for i, m := range ms {
		out[i] = a.place(m)
	}
	return out
}

// DecodeRecord reads what Encode wrote. It never panics; its memory is bounded by a small
// multiple of len(b).
func DecodeRecord(b []byte) (*Record, error) {
	if len(b) > MaxRecordBytes {
		return nil, fmt.Errorf("%w: a record of %d bytes", ErrDecision, len(b))
	}
	var w written
	if err := bounded.Unmarshal(b, &w, bounded.Limits{List: MaxShards, Total: 1 << 19}); err != nil {
		return nil, fmt.Errorf("%w: record: %v", ErrDecision, err)
	}
	if w.Format > recordFormat {
		return nil, fmt.Errorf("%w: record: written by a newer version", ErrDecision)
	}
	if w.Format == 0 || w.State == nil {
		return nil, fmt.Errorf("%w: no record", ErrDecision)
	}
	r := &Record{State: *w.State, Expected: w.Expected, Last: w.Last}
	if len(w.Workers) != len(w.Incs) {
		return nil, fmt.Errorf("%w: record: %d workers, %d incarnations", ErrDecision, len(w.Workers), len(w.Incs))
	}
	x := reader{of: &w}
	r.Ranks = x.members(w.Ranks)
	for i, m := range x.members(w.Counted) {
		c := Counted{By: m}
		if i < len(w.Pulled) {
			c.Pulled = w.Pulled[i]
		}
		r.Counted = append(r.Counted, c)
	}
	for _, c := range w.Closed {
		r.Closed = append(r.Closed, Closed{c.Step, x.members(c.Ranks), c.Round})
		x.check(c.Round.check(MaxRanks))
	}
	if r.Last != nil {
		r.Last.Ranks = x.members(w.Of)
		x.check(r.Last.check())
		if r.Last.N != r.N+1 {
			x.check(fmt.Errorf("decision %d after %d", r.Last.N, r.N))
		}
	}
	if len(r.Epochs) > MaxShards || len(r.Out) > len(r.Ranks) || len(r.Counted) > len(r.Ranks) || len(r.Since) != len(r.Ranks) || len(r.Expected) > MaxRanks {
		x.check(fmt.Errorf("%d ranks, %d epochs", len(r.Ranks), len(r.Epochs)))
	}
	x.check(r.checkOwners())
	if x.check(r.Round.check(MaxRanks)); r.Open && r.Round == nil {
		x.check(errors.New("no round is open"))
	}
	if x.err != nil {
		return nil, fmt.Errorf("%w: record: %v", ErrDecision, x.err)
	}
	return r, nil
}

// MaxRecordBytes is what a record may take: one message of a NATS server as it is installed.
const MaxRecordBytes = 1 << 20

// reader finds the members that ranks name, and keeps the first error.
type reader struct {
	of  *written
	err error
}

func (x *reader) check(err error) {
	if x.err == nil {
		x.err = err
	}
}

func (x *reader) members(places []int) []Member {
	if places == nil {
		return nil
	}
	if len(places) > MaxRanks {
		x.check(fmt.Errorf("%d ranks", len(places)))
		return nil
	}
	out := make([]Member, len(places))
	for r, i := range places {
		switch {
		case i >= 0 && i < len(x.of.Incs):
			out[r] = Member{x.of.Workers[i], x.of.Incs[i]}
		case i != -1:
			x.check(fmt.Errorf("member %d of %d", i, len(x.of.Incs)))
		}
	}
	return out
}

// Sum is what all decisions amount to, the newest one with them.
func (r *Record) Sum() *State {
	s := r.State
	if r.Last != nil {
		s.Apply(r.Last)
	}
	return &s
}

// With returns the record of a job that has ended with one decision more.
func (r *Record) With(d *Decision) *Record {
	s := r.Sum()
	d.N = s.N + 1
	return &Record{State: *s, Last: d}
}

// Most is how long the record of a job with so many ranks and shards can get, of which it holds
// so many closed steps: every rank is served by a worker with a long name, all of them have just
// changed, and in a federated job every client came late.
func Most(ranks, shards, recent int, federated bool) int {
	const large = 1e6 // steps, clients
	r := &Record{State: State{Epochs: make([]uint64, shards), Since: make([]uint64, ranks)}}
	who := func(set int) []Member {
		ms := make([]Member, ranks)
		for i := range ms {
			ms[i] = Member{fmt.Sprintf("%064d", set*ranks+i), 1e12 + uint64(i)}
		}
		return ms
	}
	for i := range r.Epochs {
		r.Epochs[i] = 1e12
	}
	for i := range r.Since {
		r.Since[i] = large
	}
	r.Ranks, r.Last = who(0), &Decision{N: 1, Kind: View, Ranks: who(1)}
	const servers = 256
	for k := range shards {
		if r.Owners = append(r.Owners, k%servers); k < servers {
			r.Servers = append(r.Servers, Server{fmt.Sprintf("%064d", k), 1e12, large})
		}
	}
	if federated {
		round := &Round{Step: large, Clients: make([]int, ranks), Asked: r.Since}
		for i := range round.Clients {
			round.Clients[i] = large
			r.Expected, r.Counted = append(r.Expected, large), append(r.Counted, Counted{r.Ranks[i], large})
		}
		r.Round, r.Last.Round = round, round
	}
	for range recent {
		r.Closed = append(r.Closed, Closed{large, r.Ranks, r.Round})
	}
	return len(r.Encode())
}

// catchUp makes s what to is by way of the fewest decisions that amount to the same for a
// process which acts on each. The order matters. First come the steps that closed, each in its
// round: what closes was staged under a view of then. Then what the open round has counted,
// which may be of workers that have lost the rank since. Only then comes the view, after which
// processes drop what former holders sent. A shard lacks no more closed steps than a record
// has: each closes only when all shards hold it.
func (s *State) catchUp(to *State, act func(*Decision)) {
	was := *s
	enter := func() {
		*s = *to
		s.Keep, s.Recent = was.Keep, was.Recent
		s.Closed = s.Closed[max(0, len(s.Closed)-s.Recent):]
	}
	began := to.Timeline != was.Timeline
	if began {
		enter()
		s.Next, s.Closed, s.Round, s.Open, s.Counted = to.Base.Step, nil, nil, false, nil
		act(&Decision{Kind: Begin, Timeline: to.Timeline, CutTimeline: to.Base.Timeline, Step: to.Base.Step, Epochs: to.Epochs, Placement: to.Placement})
	}
	again := func(r *Round) { // the round that was open has ended without a step
		if s.Round != nil && r != nil && s.Round.Step == r.Step && s.Round.Try != r.Try {
			s.Open, s.Counted = false, nil
			act(&Decision{Kind: Void, Timeline: to.Timeline, Step: r.Step})
		}
	}
	for _, c := range to.Closed {
		if c.Step >= s.Next {
			again(c.Round)
			s.Round, s.Open, s.Counted, s.Next = c.Round, false, nil, c.Step+1
			act(&Decision{Kind: Close, Timeline: to.Timeline, Step: c.Step, Ranks: c.Ranks})
		}
	}
	again(to.Round)
	enter()
	switch r := to.Round; {
	case r != nil && !to.Open && r.Step == to.Next:
		act(&Decision{Kind: Void, Timeline: to.Timeline, Step: r.Step})
	case to.Open && to.Counted != nil:
		d := &Decision{Kind: Count, Timeline: to.Timeline, Step: r.Step}
		for _, c := range to.Counted {
			d.Ranks = append(d.Ranks, c.By)
		}
		act(d)
	}
	act(&Decision{Kind: View, Timeline: to.Timeline, View: to.View, Ranks: to.Ranks, Out: to.Out})
	if n := to.Newest(); !began && n != was.Newest() {
		act(&Decision{Kind: Cut, Timeline: n.Timeline, Step: n.Step})
	}
	if to.Stopped && (began && to.StopAt > to.Base.Step || !began && (!was.Stopped || was.StopAt != to.StopAt)) {
		act(&Decision{Kind: Stop, Timeline: to.Timeline, Step: to.StopAt, Reason: to.Reason, Move: to.Moving})
	}
}

// news are the decisions that a message tells: one, or all in sum.
func news(tail []byte) (missed *Record, next *Decision, err error) {
	if !bytes.HasPrefix(tail, recordPrefix) {
		next, err = Decode(tail)
		return nil, next, err
	}
	if missed, err = DecodeRecord(tail); err == nil {
		next = missed.Last
	}
	return missed, next, err
}

// Sum returns the record of decisions that stand one by one, before which s stood; nil if there
// are none. Which late contributions are expected it does not know: a coordinator that reads such
// decisions starts a timeline, which expects none.
func Sum(s State, ds []*Decision) *Record {
	if len(ds) == 0 {
		return nil
	}
	r := &Record{State: s, Last: ds[len(ds)-1]}
	for _, d := range ds[:len(ds)-1] {
		r.Apply(d)
	}
	return r
}
