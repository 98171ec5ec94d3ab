package ledger

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"tributary/internal/base/bounded"
)

// Record is a snapshot of a job's ledger: the latest decision and the state before it. The store holds it, a new
// coordinator starts from it, and a process that missed decisions catches up with it. A decision exists once the stored
// record has it.
type Record struct {
	State // the state before Last
	// Expected holds, by rank, the step for which a possibly late contribution is still expected, or −1. It is nil if
	// late contributions never count.
	Expected []int64
	Last     *Decision // the latest decision; nil in a reply to a process that is catching up
}

// recordFormat is the version of the format that [Record.Encode] writes. Earlier versions only lack fields.
const recordFormat = 3

// recordPrefix starts every encoded record and distinguishes it from an encoded decision.
var recordPrefix = []byte(`{"record":`)

// written is the JSON form of a [Record]. It lists each member once, and ranks refer to members by index.
type written struct {
	Format   int             `json:"record"`
	Workers  []string        `json:"workers,omitempty"` // name of each member
	Incs     []uint64        `json:"incs,omitempty"`    // incarnation of each member
	State    *State          `json:"state"`
	Ranks    []int           `json:"ranks,omitempty"`
	Counted  []int           `json:"counted,omitempty"`
	Pulled   []uint64        `json:"pulled,omitempty"` // for each entry of Counted
	Closed   []writtenClosed `json:"closed,omitempty"`
	Expected []int64         `json:"expected,omitempty"`
	Last     *Decision       `json:"last,omitempty"` // without its ranks
	Of       []int           `json:"of,omitempty"`   // the ranks of Last
}

type writtenClosed struct {
	Step  uint64 `json:"step"`
	Ranks []int  `json:"ranks"`
	Round *Round `json:"round,omitempty"`
}

// Encode returns the record as JSON, the form in which it is stored and sent.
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
	abbreviate(all.workers, r.Clients)
	w.Workers, w.Incs = all.workers, all.incs
	b, err := json.Marshal(&w)
	if err != nil {
		panic(err) // no field can fail to encode
	}
	return b
}

// members assigns an index to each distinct worker process while a record is encoded.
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

// DecodeRecord parses and validates a record written by [Record.Encode]. It never panics, and allocates at most a small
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
		return nil, fmt.Errorf("%w: record: %d worker names but %d process IDs", ErrDecision, len(w.Workers), len(w.Incs))
	}
	x := reader{of: &w, err: r.expandNames(w.Workers)}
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
		x.check(fmt.Errorf("%d ranks, %d shards", len(r.Ranks), len(r.Epochs)))
	}
	if x.check(r.checkOwners()); x.err == nil && r.Last != nil {
		x.check(r.Check(r.Last))
	}
	if x.check(r.Round.check(MaxRanks)); r.Open && r.Round == nil {
		x.check(errors.New("no round is open"))
	}
	if x.err != nil {
		return nil, fmt.Errorf("%w: record: %v", ErrDecision, x.err)
	}
	return r, nil
}

// MaxRecordBytes is the size limit of an encoded record. It equals the default message limit of a NATS server.
const MaxRecordBytes = 1 << 20

// reader resolves the member indexes of a decoded record, and keeps the first error.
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

// Sum returns the state after all of the record's decisions, including Last.
func (r *Record) Sum() *State {
	s := r.State
	if r.Last != nil {
		s.Apply(r.Last)
	}
	return &s
}

// With returns a new record that has d as the next decision, and sets d.N. It drops Expected, so it is only for jobs
// that have ended.
func (r *Record) With(d *Decision) *Record {
	s := r.Sum()
	d.N = s.N + 1
	return &Record{State: *s, Last: d}
}

// Most returns the worst-case size in bytes of the encoded record of a job with the given numbers of ranks, shards and
// remembered steps. It assumes that all workers have long names and were just replaced, and that every federated client
// is late.
func Most(ranks, shards, recent int, federated bool) int {
	return len(largest(ranks, shards, recent, federated).Encode())
}

// largest returns the record whose size [Most] reports.
func largest(ranks, shards, recent int, federated bool) *Record {
	const large = 1e6 // a large step or client number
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
	return r
}

// catchUp advances s to the state to, and calls act with the shortest sequence of decisions that has the same effect as
// the missed ones.
//
// The order matters. A failover comes first, so that whatever follows is sent to the new owners and under their epochs.
// Committed steps are next, each in its round, because their contributions were staged under older
// rank assignments. Contributions counted in the open round follow, because their workers may have lost their ranks
// since. The new assignment comes last, because it makes processes drop what former workers sent. A record holds all
// committed steps that a shard can lack, since a step commits only when every shard has its contributions.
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
	s.catchUpFailovers(to, act)
	again := func(r *Round) { // reports an Abort if the open round was retried
		if s.Round != nil && r != nil && s.Round.Step == r.Step && s.Round.Try != r.Try {
			s.Open, s.Counted = false, nil
			act(&Decision{Kind: Abort, Timeline: to.Timeline, Step: r.Step})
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
		act(&Decision{Kind: Abort, Timeline: to.Timeline, Step: r.Step})
	case to.Open && to.Counted != nil:
		d := &Decision{Kind: Count, Timeline: to.Timeline, Step: r.Step}
		for _, c := range to.Counted {
			d.Ranks = append(d.Ranks, c.By)
		}
		act(d)
	}
	act(&Decision{Kind: View, Timeline: to.Timeline, View: to.View, Ranks: to.Ranks, Out: to.Out})
	if n := to.Newest(); !began && n != was.Newest() {
		act(&Decision{Kind: Checkpoint, Timeline: n.Timeline, Step: n.Step})
	}
	if to.StoppedInPlace() && was.InPlace != to.InPlace || to.Stopped && (began && to.StopAt > to.Base.Step || !began && (!was.Stopped || was.StopAt != to.StopAt)) {
		act(&Decision{Kind: Stop, Timeline: to.Timeline, Step: to.StopAt, Reason: to.Reason, Move: to.Moving, Final: to.Final})
	}
}

// decodeDecisions decodes a payload that holds either a single decision or a record. For a record, it returns the
// record as missed and its latest decision as next.
func decodeDecisions(payload []byte) (missed *Record, next *Decision, err error) {
	if !bytes.HasPrefix(payload, recordPrefix) {
		next, err = Decode(payload)
		return nil, next, err
	}
	if missed, err = DecodeRecord(payload); err == nil {
		next = missed.Last
	}
	return missed, next, err
}

// Sum returns the record that results from applying ds to s, or nil if ds is empty. The record's Expected is nil: a
// coordinator that reads individually stored decisions starts a new timeline, which expects no late contributions.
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
