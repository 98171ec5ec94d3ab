package shard

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/base/pieces"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/snapshot"
)

const testPiece = 8

// largeState is a worker's side of a state in pieces.
type largeState struct {
	stateKey
	parts [wire.NumStateParts]pieces.Value
}

func largeStateOf(rank int, step uint64) largeState {
	head, body := fmt.Sprintf("the head of rank %d at step %02d", rank, step), strings.Repeat(fmt.Sprintf("body %d %02d ", rank, step), 5)
	return largeState{stateKey{rank, step}, [...]pieces.Value{pieces.NewValue([]byte(head)), pieces.NewValue([]byte(body))}}
}

func withPieces(cfg Config) Config {
	cfg.RankState, cfg.PieceLen = true, testPiece
	return cfg
}

// fromRank returns the header of a message from the worker of a rank to the shard that keeps its state.
func (s *story) fromRank(kind wire.Kind, k stateKey) wire.Header {
	sh := s.shards[s.shards[0].states.keeper(k.rank)]
	m := sh.led.Ranks[k.rank]
	return wire.Header{Kind: kind, Job: testJob, Timeline: sh.led.Timeline, View: sh.led.View, Shard: uint32(sh.cfg.ID), Epoch: sh.cfg.Epoch,
		Rank: uint32(k.rank), Step: k.step, Worker: m.Worker, Incarnation: m.Incarnation}
}

func (s *story) offerRefs(k stateKey, refs wire.OfferedState) {
	h, payload := s.fromRank(wire.OfferState, k), refs.Payload()
	h.CRC = wire.Checksum(payload)
	s.send(int(h.Shard), h, payload)
}

func (s *story) offer(x largeState) {
	s.offerRefs(x.stateKey, wire.OfferedState{x.parts[0].Ref, x.parts[1].Ref})
}

// serve answers at most limit requests for pieces of x, and returns the bytes that it has sent.
func (s *story) serve(x largeState, limit int) (sent int) {
	for ; limit > 0; limit-- {
		i := slices.IndexFunc(s.acks, func(h wire.Header) bool {
			return h.Kind == wire.AskStatePiece && (stateKey{int(h.Rank), h.Step}) == x.stateKey
		})
		if i < 0 {
			break
		}
		part, _ := wire.StatePartOf(&s.acks[i])
		q, _ := wire.PieceRequestOf(&s.acks[i])
		s.acks = slices.Delete(s.acks, i, i+1)
		reply, _ := x.parts[part].Answer(q)
		h := s.fromRank(wire.StatePiece, x.stateKey)
		part.Put(&h)
		wire.PieceReply(reply).Put(&h)
		s.send(int(h.Shard), h, reply.Data)
		sent += len(reply.Data)
	}
	s.settle()
	return sent
}

func (s *story) upload(x largeState) (sent int) {
	s.offer(x)
	return s.serve(x, math.MaxInt)
}

func (s *story) stepWithLargeStates(t uint64) {
	for rank := range s.cfg.Ranks {
		s.upload(largeStateOf(rank, t+1))
		s.push(s.contribute(rank, t))
	}
}

// download reads a part of a state as the named worker. It returns the code of the first refusal.
func (s *story) download(worker string, k stateKey, part wire.StatePart, ref pieces.Ref) (data []byte, code wire.Code) {
	for at := uint64(0); at < ref.Len; at += testPiece {
		h := s.fromRank(wire.AskStatePiece, k)
		h.Worker = worker
		part.Put(&h)
		wire.PieceRequest{Ref: ref, At: at, Len: uint32(min(testPiece, ref.Len-at))}.Put(&h)
		o := s.shards[h.Shard].Handle(wire.NewMessage(h, nil, nil), s.now)[0]
		if data = append(data, o.Tail...); o.H.Code != wire.OK {
			return data, o.H.Code
		}
	}
	return data, wire.OK
}

// holdsLarge fails unless a worker is offered both parts of x, and can download them.
func (s *story) holdsLarge(x largeState) {
	s.t.Helper()
	for i, want := range x.parts {
		h := s.fromRank(wire.AskState, x.stateKey)
		wire.StatePart(i).Put(&h)
		s.send(int(h.Shard), h, nil)
		reply := s.last()
		ref, _ := wire.OfferOf(&reply)
		got, code := s.download(h.Worker, x.stateKey, wire.StatePart(i), ref)
		if reply.Code != wire.ErrTooLarge || code != wire.OK || !bytes.Equal(got, want.Data) { // An older worker must get an error.
			s.t.Errorf("part %d of %+v: offered with %q, and then %q with %q", i, x.stateKey, reply.Code, got, code)
		}
	}
}

func TestStepWaitsForTheLastPiece(t *testing.T) {
	for name, cfg := range cutJobs(t) {
		cfg.Ranks = 1
		if cfg.Agg = meanByExamples(t); len(cfg.Rule.Spec().Phases) > 1 {
			continue
		}
		s, x := newStory(t, withPieces(cfg), 1), largeStateOf(0, 1)
		s.offer(x)
		s.step(0)
		s.serve(x, 10) // of 11
		if asked := slices.ContainsFunc(s.acks, func(h wire.Header) bool { return h.Kind == wire.AskState }); asked || s.version() != 0 {
			t.Errorf("%s: at version %d before the last piece; the state was requested again: %v", name, s.version(), asked)
		}
		if s.serve(x, 1); s.version() != 1 {
			t.Errorf("%s: at version %d after the last piece", name, s.version())
		}
		s.holdsLarge(x)
		s.balanced()
	}
}

func TestUnchangedPartIsNotSent(t *testing.T) {
	s, first := newStory(t, withPieces(sgdJob(t, 1, 8)), 1), largeStateOf(0, 1)
	s.stepWithLargeStates(0)
	for step := uint64(2); step < 8; step++ {
		x := largeStateOf(0, step)
		x.parts[wire.StateBody] = first.parts[wire.StateBody]
		if sent := s.upload(x); sent != len(x.parts[wire.StateHead].Data) {
			t.Errorf("step %d: %d bytes were sent, want only the head", step, sent)
		}
		if sent := s.upload(x); sent != 0 {
			t.Errorf("step %d: a repeated offer has moved %d bytes", step, sent)
		}
		s.step(step - 1)
		s.holdsLarge(x)
	}
}

func TestOfferAboveTheBudget(t *testing.T) {
	cfg := withPieces(sgdJob(t, 1, 4))
	cfg.States = protocol.StateBudget{Room: 6 << 20, Copies: 3}
	s := newStory(t, cfg, 1)
	for _, refs := range []wire.OfferedState{{{Len: 1 << 20}, {Len: 1<<20 + 1}}, {{Len: math.MaxUint64}, {Len: 2}}, {{Len: 2}, {Len: math.MaxUint64}}} {
		if s.offerRefs(stateKey{0, 1}, refs); s.last().Code != wire.ErrTooLarge || s.shards[0].states.receiver.Len() != 0 {
			t.Errorf("%v: %+v", refs, s.last())
		}
	}
	if s.offerRefs(stateKey{0, 1}, wire.OfferedState{{Len: 1 << 20}, {Len: 1 << 20}}); s.last().Kind != wire.AskStatePiece {
		t.Errorf("at the limit: %+v", s.last())
	}
}

func TestStateThatChangesInFlight(t *testing.T) {
	s, x := newStory(t, withPieces(sgdJob(t, 1, 4)), 1), largeStateOf(0, 1)
	s.offer(x)
	x.parts[wire.StateBody].Data[0]++
	s.serve(x, math.MaxInt)
	if h := s.last(); h.Code != wire.ErrBadCRC || s.shards[0].states.has(0, 1) {
		t.Errorf("got %+v", h)
	}
}

// The state of a rank's former worker must not complete the contribution of its successor.
func TestTransferEndsWithItsWorker(t *testing.T) {
	cfg := withPieces(sgdJob(t, 1, 4))
	cfg.Closing = byDecision
	s, old := newStory(t, cfg, 1), largeStateOf(0, 1)
	s.offer(old)
	s.serve(old, 3)
	s.decide(ledger.Decision{Kind: ledger.View, View: 2, Ranks: []ledger.Member{{Worker: "next", Incarnation: 2}}})
	if n := s.shards[0].states.receiver.Len(); n != 0 {
		t.Errorf("%d transfers continue", n)
	}
	s.step(0)
	if s.serve(old, math.MaxInt); s.version() != 0 {
		t.Fatal("the step has committed with the former worker's state")
	}
	x := largeStateOf(0, 99)
	x.stateKey = old.stateKey
	s.upload(x)
	s.at(1)
	s.holdsLarge(x)
}

// A shard reuses the memory of old states, but not while a checkpoint that refers to it waits for the disk.
func TestStateMemoryIsReused(t *testing.T) {
	cfg := withPieces(sgdJob(t, 1, 20))
	cfg.CutEvery = 10
	s := batched(t, cfg, 1<<20)
	buffers := map[*byte]bool{}
	for step := range uint64(16) {
		s.stepWithLargeStates(step)
		buffers[&s.shards[0].states.byRank[stateKey{0, step + 1}][wire.StateBody].Data[0]] = true
	}
	if len(buffers) != 4 {
		t.Errorf("%d buffers, want three versions and one for the checkpoint", len(buffers))
	}
	for s.write() {
	}
	s.decide(ledger.Decision{Kind: ledger.Begin, Timeline: 2, CutTimeline: 1, Step: 10, Epochs: s.epochs()})
	s.holdsLarge(largeStateOf(0, 10))
}

// The ranks of an asynchronous job may be far apart.
func TestFastRankKeepsFewLargeStates(t *testing.T) {
	cfg := withPieces(sgdJob(t, 2, 20))
	cfg.Closing, cfg.Staleness = async, -1
	s := newStory(t, cfg, 1)
	for step := range uint64(10) {
		s.upload(largeStateOf(0, step+1))
		s.push(s.contribute(0, step))
	}
	if n := len(s.shards[0].states.byRank); n > 3 {
		t.Errorf("%d states", n)
	}
	s.holdsLarge(largeStateOf(0, 9))
	s.holdsLarge(largeStateOf(0, 10))
}

func TestLargeStatesAreSavedInBatches(t *testing.T) {
	cfg := withPieces(sgdJob(t, 3, 2))
	s, id := batched(t, cfg, 0), ledger.CheckpointID{Timeline: 1, Step: 2}
	s.stepWithLargeStates(0)
	s.stepWithLargeStates(1)
	q, failed := s.shards[0].checkpoints, false
	for ; q.writing != nil; s.write() {
		if n := rawBytes(q.writing.Sections); n > testPiece {
			t.Fatalf("a batch has %d bytes of states", n)
		}
		if q.pending[0].piecesTaken == 5 && !failed {
			failed = true
			s.fail()
		}
	}
	for shards := 1; shards <= 3; shards++ {
		next := newStory(t, cfg, shards)
		next.checkpoints[id] = s.checkpoints[id]
		next.decide(ledger.Decision{Kind: ledger.Begin, Timeline: 2, CutTimeline: 1, Step: 2, Epochs: next.epochs()})
		for rank := range cfg.Ranks {
			next.holdsLarge(largeStateOf(rank, 2))
		}
	}
}

func TestDamagedStateSections(t *testing.T) {
	cfg := withPieces(sgdJob(t, 1, 1))
	s, id := newStory(t, cfg, 1), ledger.CheckpointID{Timeline: 1, Step: 1}
	s.stepWithLargeStates(0)
	for _, name := range []string{"missing", "rank/0/body/49/50", "rank/0/body/8/51", "rank/0/body/8/9223372036854775807", "rank/1/body/0/9223372036854775807"} {
		sections := slices.Clone(s.checkpoints[id])
		sections[slices.IndexFunc(sections, func(p snapshot.Section) bool { return p.Name == "rank/0/body/8/50" })].Name = name
		next := newStory(t, cfg, 1)
		next.checkpoints[id] = sections
		next.decide(ledger.Decision{Kind: ledger.Begin, Timeline: 2, CutTimeline: 1, Step: 1, Epochs: next.epochs()})
		if e := next.shards[0].loadErr; !e.damaged || !strings.Contains(e.why, "rank/") {
			t.Errorf("%s: %+v", name, e)
		}
	}
}

// Knowing the length and checksum of a site's state is not enough to read it.
func TestPiecesGoOnlyToTheirSite(t *testing.T) {
	cfg := withPieces(sgdJob(t, 2, 4))
	cfg.Closing, cfg.Clients, cfg.Registration = byDecision, 2, protocol.Registration{MinAvailable: 1}
	s := newStory(t, cfg, 1)
	s.auto = false
	open := func(step uint64, ranks []ledger.Member) {
		s.decide(ledger.Decision{Kind: ledger.Open, Step: step, View: s.shards[0].led.View + 1, Ranks: ranks, Round: &ledger.Round{Step: step, Clients: []int{0, 1}}})
	}
	s.decide(ledger.Decision{Kind: ledger.Register, Registers: []ledger.Registration{{Name: "w0"}, {Name: "w1", Number: 1}}})
	open(0, members(2))
	s.stepWithLargeStates(0)
	s.decide(ledger.Decision{Kind: ledger.Close, Ranks: members(2)})
	open(1, members(2))
	x := largeStateOf(0, 1)
	s.holdsLarge(x)
	refused := func(worker string) {
		t.Helper()
		if data, code := s.download(worker, x.stateKey, wire.StateBody, x.parts[wire.StateBody].Ref); len(data) > 0 || code == wire.OK {
			t.Errorf("%s got %q with %q", worker, data, code)
		}
	}
	refused("w1")
	refused("outsider")
	s.decide(ledger.Decision{Kind: ledger.Register, Removal: &ledger.Removal{Registration: ledger.Registration{Name: "w0"}}})
	s.decide(ledger.Decision{Kind: ledger.Register, Registers: []ledger.Registration{{Name: "next"}}})
	open(1, []ledger.Member{{Worker: "next", Incarnation: 1}, members(2)[1]})
	refused("next")
	x.step++
	if sent := s.upload(x); sent != len(x.parts[0].Data)+len(x.parts[1].Data) {
		t.Errorf("an offer of the former site's state has moved only %d bytes", sent)
	}
}

// A worker answers a request of the previous round with its present view. A refusal would end that worker.
func TestPieceForAnEarlierRoundIsIgnored(t *testing.T) {
	cfg := withPieces(sgdJob(t, 1, 4))
	cfg.Closing, cfg.Clients = byDecision, 2
	s := newStory(t, cfg, 2)
	s.decide(ledger.Decision{Kind: ledger.Open, View: 2, Ranks: members(1), Round: &ledger.Round{Clients: []int{1}}})
	h := s.fromRank(wire.StatePiece, stateKey{0, 1})
	h.Shard, h.Epoch, h.Code, s.acks = 0, testEpoch, wire.ErrGone, nil
	if s.send(0, h, nil); len(s.acks) > 0 {
		t.Errorf("got %+v", s.last())
	}
}

func TestRefusalOfAnotherOfferDoesNotEndATransfer(t *testing.T) {
	s, x := newStory(t, withPieces(sgdJob(t, 1, 2)), 1), largeStateOf(0, 1)
	s.offer(x)
	h := s.fromRank(wire.StatePiece, x.stateKey)
	h.Code = wire.ErrGone // The header names none of the offered parts.
	s.send(0, h, nil)
	s.serve(x, math.MaxInt)
	s.holdsLarge(x)
}
