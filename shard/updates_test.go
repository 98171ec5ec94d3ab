package shard

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
)

// twoFragments makes the chunks 0 and 2 the first fragment, and 1 and 3 the second.
const twoFragments = "diloco: {every: 4, fragments: 2}, encoding: {push: f32, pull: f32}"

// learnerUpdate returns the two chunks and the journal of an update for round 0 or 1 in which all numbers are x.
func learnerUpdate(learner string, round uint64, x float32) (all []envelope) {
	h := wire.Header{Kind: wire.Push, Job: testJob, Timeline: 1, View: 1, Epoch: testEpoch, Worker: learner,
		Incarnation: 1, Run: 1, Step: round, Encoding: wire.F32, Count: 8, Examples: 1}
	payload := wire.Bytes32(slices.Repeat([]float32{x}, 8))
	h.CRC = wire.Checksum(payload)
	for h.Chunk = uint32(round); h.Chunk < 4; h.Chunk += 2 {
		all = append(all, envelope{0, h, payload})
	}
	payload = (&ledger.Offer{Update: ledger.Update{Steps: 4}}).Encode()
	h.Kind, h.CRC = wire.Journal, wire.Checksum(payload)
	return append(all, envelope{0, h, payload})
}

// uploadAll sends the messages, and returns the number of updates that the shard has reported so far.
func (s *story) uploadAll(messages ...envelope) int {
	for _, m := range messages {
		s.send(m.to, m.h, m.payload)
	}
	return len(s.reportsOf(wire.Offered))
}

func TestRoundAppliesTheListedUpdatesOnce(t *testing.T) {
	s := storyOfFile(t, 1, twoFragments)
	first := learnerUpdate("w0", 0, 1)
	for _, c := range []struct {
		name     string
		messages []envelope
		reported int
	}{
		{"an incomplete update", first[1:], 0},
		{"its copies", first[1:], 0},
		{"its last chunk", first[:1], 1},
		{"another learner", learnerUpdate("w1", 0, 3), 2},
		{"the next round", append(learnerUpdate("w0", 1, 5), learnerUpdate("w1", 1, 7)...), 2},
	} {
		if got := s.uploadAll(c.messages...); got != c.reported || s.last().Kind != wire.Kept {
			t.Fatalf("after %s: %d reports, want %d; the reply is %+v", c.name, got, c.reported, s.last())
		}
	}
	s.decide(ledger.Decision{Kind: ledger.Close, Step: 0, Ranks: members(2)})
	if got := s.uploadAll(first...); got != 4 || s.last().Code != wire.ErrLate {
		t.Errorf("after the round: %d reports, want 4; a late update gets %v", got, s.last().Code)
	}
	s.tick(time.Minute)
	if got := len(s.reportsOf(wire.Offered)); got != 6 {
		t.Errorf("%d reports, want the last two repeated", got)
	}
	s.decide(ledger.Decision{Kind: ledger.Close, Step: 1, Ranks: members(2)[1:]})
	for chunk, want := range []float32{-2, -7, -2, -7} {
		_, payload := s.readFirstShard(wire.Header{Kind: wire.AskCommit, Chunk: uint32(chunk), Step: 1}, nil)
		sameBits(t, fmt.Sprint("chunk ", chunk), wire.ViewFloat32s(payload), slices.Repeat([]float32{want}, 8))
	}
	s.balanced()
}

func TestInvalidUpdatesOfLearnersAreRefused(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*wire.Header)
		want   wire.Code
	}{
		"a round of the next pass":  {func(h *wire.Header) { h.Step = 2 }, wire.ErrAhead},
		"a learner without a rank":  {func(h *wire.Header) { h.Worker = "stranger" }, wire.ErrNotInView},
		"another base version":      {func(h *wire.Header) { h.Pulled = 1 }, wire.ErrGone},
		"another fragment's chunk":  {func(h *wire.Header) { h.Chunk = 1 }, wire.ErrBadShape},
		"a chunk beyond the model":  {func(h *wire.Header) { h.Chunk = 4 }, wire.ErrBadShape},
		"a damaged chunk":           {func(h *wire.Header) { h.CRC++ }, wire.ErrBadCRC},
		"a journal that is no JSON": {func(h *wire.Header) { h.Kind = wire.Journal }, wire.ErrBadShape},
	} {
		s := storyOfFile(t, 1, twoFragments)
		m := learnerUpdate("w0", 0, 1)[0]
		c.change(&m.h)
		if reports := s.uploadAll(m); s.last().Code != c.want || c.want == wire.ErrBadShape && reports != 1 {
			t.Errorf("%s: got %v and %d reports, want %v", name, s.last().Code, reports, c.want)
		}
		s.balanced()
	}
}

func TestOnlyTheOpenRoundMayExceedTheBudget(t *testing.T) {
	cfg := storyOfFile(t, 1, twoFragments).cfg
	cfg.DiLoCo.Room = 1
	s := newStory(t, cfg, 1)
	for round, want := range []wire.Code{wire.OK, wire.ErrBusy} {
		s.uploadAll(learnerUpdate("w0", uint64(round), 1)...)
		if got := s.last().Code; got != want {
			t.Errorf("round %d: got %v, want %v", round, got, want)
		}
	}
}

func TestRoundWithAMissingUpdateHaltsTheShard(t *testing.T) {
	s := storyOfFile(t, 1, twoFragments)
	s.uploadAll(learnerUpdate("w0", 0, 1)[1:]...)
	s.decide(ledger.Decision{Kind: ledger.Close, Ranks: members(1)})
	if failure := s.shards[0].failure; !strings.Contains(failure, "an update of w0 that shard 0 does not have") {
		t.Errorf("the shard's failure is %q", failure)
	}
}
