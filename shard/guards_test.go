package shard

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/ledger"
	"tributary/internal/core/privacy"
	"tributary/layout"
	"tributary/optim"
	"tributary/shard/internal/model"
)

// The worker computes the gradient again when it regains the rank, and the chunks of the two must not be mixed.
func TestPushFromBeforeARegainedRankIsRefused(t *testing.T) {
	cfg := sgdJob(t, 1, 1)
	cfg.Closing = byDecision
	s := newStory(t, cfg, 1)
	delayed := s.messages(s.contribute(0, 0))
	s.decide(ledger.Decision{Kind: ledger.View, View: 2, Ranks: []ledger.Member{{Worker: "other", Incarnation: 2}}})
	s.decide(ledger.Decision{Kind: ledger.View, View: 3, Ranks: members(1)})
	s.sendAll(delayed...)
	if got := s.last(); got.Code != wire.ErrStaleView {
		t.Errorf("the delayed push gets %+v", got)
	}
	s.at(0)
	s.step(0)
	s.at(1)
}

// refuses sends a message, and checks the code of its answer.
func (s *story) refuses(what string, m envelope, want wire.Code) {
	s.t.Helper()
	s.acks = nil
	if s.send(m.to, m.h, m.payload); len(s.acks) == 0 || s.last().Code != want {
		s.t.Errorf("%s gets %+v, want the code %q", what, s.acks, want)
	}
}

// firstPush returns the push of the first chunk of a rank's step 0, with a changed header.
func (s *story) firstPush(rank int, change func(*wire.Header)) envelope {
	m := s.messages(s.contribute(rank, 0))[0]
	change(&m.h)
	return m
}

func asItIs(*wire.Header) {}

// sendWithheld hands shard 0 a push whose values only a primary has.
func (s *story) sendWithheld(h wire.Header, payload []byte) {
	m := wire.NewMessage(h, payload, nil)
	m.Withheld = wire.WithheldValues
	s.do(0, s.shards[0].Handle(m, s.now))
}

// roundOf returns a federated job whose first round has the given number of clients.
func roundOf(t *testing.T, ranks int, change func(*Config)) *story {
	cfg := sgdJob(t, ranks, 3)
	cfg.Layout = newLayout(t, 8, layout.Tensor{Name: "w", Shape: []int{16}})
	cfg.Federated, cfg.Closing, cfg.Clients, cfg.Agg = true, byDecision, 7, aggregate.InFixedPoint(cfg.Agg, 1000, 100)
	change(&cfg)
	s := newStory(t, cfg, 1)
	s.auto = false
	s.decide(ledger.Decision{Kind: ledger.Open, View: 2, Ranks: members(ranks), Round: &ledger.Round{Clients: indices(ranks)}})
	return s
}

func TestPushOfAnotherSubmissionIsNotApplied(t *testing.T) {
	cfg := sgdJob(t, 1, 2)
	cfg.Submission = 2
	s := newStory(t, cfg, 1)
	s.stepWith(0, func(h *wire.Header) { h.Submission = 1 })
	s.at(0)
	s.stepWith(0, func(h *wire.Header) { h.Submission = 2 })
	s.at(1)
	s.balanced()
}

func TestFormerWorkerLearnsThatItsPushWasApplied(t *testing.T) {
	s := newStory(t, sgdJob(t, 1, 2), 1)
	repeated := s.firstPush(0, asItIs)
	s.step(0)
	s.decide(ledger.Decision{Kind: ledger.View, View: 2, Ranks: []ledger.Member{{Worker: "other", Incarnation: 2}}})
	s.refuses("a repeated push", repeated, wire.ErrDuplicate)
}

func TestPushesBeyondTheLimitsOfAJobAreRefused(t *testing.T) {
	s := roundOf(t, 3, func(c *Config) { c.MaxExamples, c.Tickets = 100, 1 })
	s.refuses("a weight that overflows the sums", s.firstPush(0, func(h *wire.Header) { h.Examples = 101 }), wire.ErrBadShape)
	s.refuses("a client whose turn has not come", s.firstPush(2, asItIs), wire.ErrBusy)
	if s.sendWithheld(s.firstPush(0, asItIs).h, nil); s.last().Code != wire.ErrBadShape {
		t.Errorf("a push without its values gets %+v", s.last())
	}

	s = newStory(t, samJob(t, 1, 2), 1)
	s.refuses("an unused tensor under SAM", s.firstPush(0, func(h *wire.Header) { h.Unused = wire.Bitmap([]int{0}) }), wire.ErrBadShape)
}

func TestDamagedPayloadsAreRefused(t *testing.T) {
	s := secureStory(t)
	masked := s.firstPush(0, func(h *wire.Header) { h.Encoding = wire.Masked })
	masked.payload = make([]byte, 8*masked.h.Count+8)
	s.refuses("a damaged masked push", masked, wire.ErrBadCRC)

	s = storyOfFile(t, 1, oneTable)
	rows := rowsMessage(s.firstPush(0, asItIs).h, encodedRows(s.idsOfChunk(0, 1), 1))
	s.refuses("too many rows", rowsMessage(rows.h, make([]byte, s.cfg.RowLimit.Bytes()+1)), wire.ErrTooLarge)
	rows.h.CRC++
	s.refuses("a damaged row", rows, wire.ErrBadCRC)
	rows.h.Encoding = wire.F32
	s.refuses("a row in another encoding", rows, wire.ErrBadEncoding)

	s = newStory(t, withPieces(sgdJob(t, 1, 2)), 1)
	s.refuses("an empty offer", envelope{0, s.fromRank(wire.OfferState, stateKey{0, 1}), nil}, wire.ErrBadShape)
}

func TestMisdirectedJournalsAreRefused(t *testing.T) {
	s := storyOfFile(t, 2, twoFragments)
	for want, change := range map[wire.Code]func(*envelope){
		wire.ErrStaleTimeline: func(m *envelope) { m.h.Timeline = 0 },
		wire.ErrBadCRC:        func(m *envelope) { m.h.CRC++ },
		wire.ErrBadShape:      func(m *envelope) { m.to, m.h.Shard, m.h.Epoch = 1, 1, testEpoch+1 },
	} {
		journal := learnerUpdate("w0", 0, 1)[2]
		change(&journal)
		s.refuses("the journal", journal, want)
	}
}

// A worker would skip the steps that the answer calls staged.
func TestWhereNeedsTheWorkersDecisions(t *testing.T) {
	s := newStory(t, sgdJob(t, 1, 2), 1)
	ask := s.fromRank(wire.Where, stateKey{})
	ask.View++
	s.refuses("a later rank assignment", envelope{h: ask}, wire.ErrAhead)
	ask.View--
	ask.Timeline++
	s.refuses("a later timeline", envelope{h: ask}, wire.ErrAhead)
}

func TestAsynchronousRankContinuesAtItsOwnStep(t *testing.T) {
	cfg := sgdJob(t, 2, 4)
	cfg.Closing, cfg.Staleness = async, -1
	s := newStory(t, cfg, 1)
	s.push(s.contribute(0, 0), s.contribute(0, 1))
	if s.send(0, s.fromRank(wire.Where, stateKey{rank: 1}), nil); s.last().Kind != wire.Here || s.last().Step != 0 {
		t.Errorf("a rank that has pushed nothing gets %+v", s.last())
	}
}

// closingStory returns a job whose step 0 has closed without rank 1, and waits for the sums of the other shard.
func closingStory(t *testing.T) *story {
	cfg := sgdJob(t, 2, 3)
	cfg.Closing, cfg.Rule = decidedSums, newRule(t, "lamb", nil)
	s := newStory(t, cfg, 2)
	s.lose = func(envelope) bool { return true }
	s.push(s.contribute(0, 0))
	s.decide(ledger.Decision{Kind: ledger.Close, Ranks: []ledger.Member{members(1)[0], {}}})
	s.at(0)
	return s
}

func TestClosedStepTakesNoFurtherRank(t *testing.T) {
	s := closingStory(t)
	s.refuses("a push after the decision", s.firstPush(1, asItIs), wire.ErrLate)
}

func TestClosedStepIsNotPromised(t *testing.T) {
	if held := closingStory(t).holdAt(0, 1); len(held) != 2 || held[0].Lo != 1 {
		t.Errorf("the shards answer %+v, want 1 as their first open step", held)
	}
}

func TestRepeatedPiecesOfSumsCountOnce(t *testing.T) {
	cfg := sgdJob(t, 1, 1)
	cfg.Closing, cfg.Rule, cfg.Piece = byReduction, sumsRule{}, 2
	s, x := newStory(t, cfg, 3), newTwin(cfg)
	s.lose = func(e envelope) bool {
		s.send(e.to, e.h, e.payload)
		return false
	}
	s.step(0)
	s.at(1)
	x.step(s.contribute(0, 0))
	s.equal(x)
}

func TestLateReadOfAnotherCheckpointIsIgnored(t *testing.T) {
	cfg := sgdJob(t, 1, 4)
	cfg.CutEvery = 1
	s := newStory(t, cfg, 1)
	s.step(0)
	want := s.parameters()
	s.step(1)
	sh, first, second := s.shards[0], ledger.CheckpointID{Timeline: 1, Step: 1}, ledger.CheckpointID{Timeline: 1, Step: 2}
	sh.hear(ledger.Decision{N: s.n + 1, Kind: ledger.Begin, Timeline: 2, CutTimeline: 1, Step: 1, Epochs: s.epochs()}, s.now)
	sh.CheckpointRead(second, s.checkpoints[second])
	sh.CheckpointLoaded(second, s.checkpoints[second], s.now)
	sh.CheckpointLoaded(first, s.checkpoints[first], s.now)
	s.at(1)
	sameBits(t, "parameters", s.parameters(), want)
}

func TestStopBetweenPhasesServesTheUnperturbedModel(t *testing.T) {
	s := newStory(t, samJob(t, 1, 2), 1)
	want := s.parameters()[:8]
	s.step(0)
	s.decide(ledger.Decision{Kind: ledger.Stop, Step: 1, InPlace: true})
	_, payload := s.readFirstShard(wire.Header{Kind: wire.Pull, Step: 1, Point: optim.Eval}, nil)
	sameBits(t, "the model", wire.ViewFloat32s(payload), want)
}

func TestWorkersGetTheEncodingOfTheJob(t *testing.T) {
	cfg := sgdJob(t, 1, 2)
	cfg.Pull = wire.BF16
	readers := newStory(t, cfg, 1).shards[0].readers
	if h, _ := readers.params(0, parked{works: true, unrounded: true}, false); h.Encoding != wire.BF16 {
		t.Errorf("got %v", h.Encoding)
	}
}

func TestRowThatOverflowsIsNotCommitted(t *testing.T) {
	s := storyOfFile(t, 1, strings.Replace(oneTable, "lr: 1", "lr: 100", 1))
	for rank := range 2 {
		m := s.firstPush(rank, asItIs)
		s.uploadAll(m, rowsMessage(m.h, encodedRows(s.idsOfChunk(0, 1), 1e38)))
	}
	if s.at(0); s.shards[0].failure == "" {
		t.Error("the shard has not halted")
	}
}

// A resumed job trains those rounds again.
func TestEmptyRoundThatHaltsTheJobIsNotCommitted(t *testing.T) {
	cfg := sgdJob(t, 1, 1)
	cfg.Federated = true
	s := newStory(t, cfg, 1)
	s.push(contribution{})
	s.at(0)
}

func TestCountedUpdateKeepsTheStateOfItsWorker(t *testing.T) {
	s := roundOf(t, 2, func(c *Config) { c.RankState, c.Tickets = true, 2 })
	s.withStates(0)
	s.decide(ledger.Decision{Kind: ledger.Count, Ranks: []ledger.Member{members(1)[0], {}}})
	s.decide(ledger.Decision{Kind: ledger.View, View: 3, Ranks: []ledger.Member{{Worker: "other", Incarnation: 2}, members(2)[1]}})
	h, later := s.fromRank(wire.State, stateKey{0, 1}), []byte("of another training")
	h.CRC = wire.Checksum(later)
	s.send(0, h, later)
	if got := s.shards[0].states.byRank[stateKey{0, 1}][wire.StateHead].value().Data; !bytes.Equal(got, stateOf(0, 1)) {
		t.Errorf("the client's state is %q", got)
	}
}

func TestStateArrivesDespiteRepeatedOffersAndPieces(t *testing.T) {
	s, x := newStory(t, withPieces(sgdJob(t, 1, 2)), 1), largeStateOf(0, 1)
	s.offer(x)
	asked := slices.Clone(s.acks)
	if sent := s.serve(x, 1) + s.upload(x); sent != len(x.parts[0].Data)+len(x.parts[1].Data) {
		t.Errorf("a repeated offer starts the transfer again: %d bytes", sent)
	}
	s.acks = asked
	s.serve(x, len(asked))
	s.holdsLarge(x)
}

// Its memory would otherwise receive a later state.
func TestUnchangedStateOutlivesItsFirstStep(t *testing.T) {
	s, x := newStory(t, withPieces(sgdJob(t, 1, 8)), 1), largeStateOf(0, 1)
	for step := range uint64(4) {
		x.step = step + 1
		s.upload(x)
		s.step(step)
	}
	s.upload(largeStateOf(0, 5))
	s.holdsLarge(x)
}

func TestMeansOfPartsEqualTheirRanks(t *testing.T) {
	cfg := sgdJob(t, 4, 1)
	cfg.Layout = newLayout(t, 8, layout.Tensor{Name: "w", Shape: []int{16}})
	cfg.Bundle, cfg.BundleParts = 4, 2
	want, s := newStory(t, cfg, 1), newStory(t, cfg, 1)
	want.step(0)
	s.pushAs(wire.InBundle, s.contribute(0, 0))
	s.pushAs(wire.PartMean, s.withMean(s.contribute(0, 0), s.contribute(1, 0)))
	s.push(s.contribute(2, 0), s.contribute(3, 0))
	s.at(1)
	sameBits(t, "parameters", s.parameters(), want.parameters())
}

// denseStory returns a job with two ranks, whose primaries send aggregates to their backups.
func denseStory(t *testing.T) *story {
	cfg := sgdJob(t, 2, 2)
	cfg.Dense = true
	return newStory(t, cfg, 1)
}

func TestOnlyValidValuesAreWithheld(t *testing.T) {
	s, decided := denseStory(t), roundOf(t, 2, func(*Config) {})
	for name, c := range map[string]struct {
		job    *story
		change func(*wire.Header)
		want   wire.Withheld
	}{
		"a valid push":                 {s, asItIs, wire.WithheldValues},
		"a damaged push":               {s, func(h *wire.Header) { h.CRC++ }, wire.NotWithheld},
		"a step that needs a decision": {decided, asItIs, wire.NotWithheld},
	} {
		m := c.job.firstPush(0, c.change)
		if got := c.job.shards[0].Withhold(wire.NewMessage(m.h, m.payload, nil)); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestBackupCommitsOnlyWithTheAwaitedAggregate(t *testing.T) {
	primary, backup := denseStory(t), denseStory(t)
	h := primary.shards[0].header(wire.Push)
	for rank := range 2 {
		if primary.shards[0].Aggregate(h) != nil {
			t.Fatalf("the primary aggregates %d of 2 ranks", rank)
		}
		m := primary.firstPush(rank, asItIs)
		primary.sendWithheld(m.h, m.payload)
		backup.sendWithheld(m.h, nil)
	}
	sum := primary.shards[0].Aggregate(h)
	stale := sum.Header
	stale.Timeline--
	backup.shards[0].HandleAggregate(wire.NewMessage(stale, sum.Tail, nil), 0)
	backup.shards[0].HandleAggregate(wire.NewMessage(sum.Header, sum.Tail[4:], nil), 0)
	backup.at(0)
	backup.shards[0].HandleAggregate(sum, 0)
	x := newTwin(backup.cfg)
	x.step(backup.contribute(0, 0), backup.contribute(1, 0))
	sameBits(t, "the first chunk", backup.shards[0].model.Params(0, 1), x.r.Params()[:8])
}

func TestPromotedBackupKeepsEarlyPushesThatHaveValues(t *testing.T) {
	whole, withheld := wire.NewMessage(wire.Header{}, []byte{1}, nil), wire.NewMessage(wire.Header{}, nil, nil)
	withheld.Withheld = wire.WithheldValues
	e := early{messages: []*wire.Message{withheld, whole}, payloads: 2}
	if e.dropWithheld(); !slices.Equal(e.messages, []*wire.Message{whole}) || e.payloads != 1 {
		t.Errorf("got %+v", e)
	}
}

func TestUpdateForTheNextRoundWaitsForItsDecision(t *testing.T) {
	s := roundOf(t, 2, func(*Config) {})
	m := s.firstPush(0, func(h *wire.Header) { h.Step, h.Known = 1, s.shards[0].led.N+1 })
	if !s.shards[0].isEarly(wire.NewMessage(m.h, m.payload, nil)) {
		t.Error("the update is handled at once")
	}
}

func TestStateOfAClientGoesOnlyToThatClient(t *testing.T) {
	states, secret := roundOf(t, 2, func(*Config) {}).shards[0].states, state{new(statePart)}
	for name, c := range map[string]struct {
		asker, owner string
		code         wire.Code
		want         state
	}{
		"its owner":                   {"w0", "w0", wire.OK, secret},
		"a refused request":           {"w0", "w0", wire.ErrStaleView, state{}},
		"a client without the rank":   {"w1", "w1", wire.OK, state{}},
		"the next holder of a number": {"w0", "gone", wire.OK, state{}},
	} {
		states.owners = map[int]string{0: c.owner}
		if _, got := states.ownState(wire.NewMessage(wire.Header{Worker: c.asker}, nil, nil), c.code, secret); got != c.want {
			t.Errorf("%s gets %v", name, got)
		}
	}
}

func TestMemoryOfAnArrivingStateIsNotReused(t *testing.T) {
	part := new(statePart)
	s := states{incoming: map[stateKey]*incoming{{}: {state: state{part}}}}
	if !s.refersTo(part) {
		t.Error("a part that has arrived counts as unused")
	}
}

func TestStepWithAnOwedStateIsNotComplete(t *testing.T) {
	s := states{owed: []stateKey{{rank: 0, step: 3}, {rank: 1, step: 4}, {rank: 1, step: 5}}}
	if got := s.firstOwed(1); got != 4 {
		t.Errorf("rank 1 owes its state from step %d, want 4", got)
	}
}

func TestEachSavedStateIsRestoredByOneShard(t *testing.T) {
	for k, sh := range newStory(t, sgdJob(t, 2, 2), 2).shards {
		if got := sh.cfg.Needs(rankSection+"/1", layout.Range{}); got != (k == 1) {
			t.Errorf("shard %d restores the state of rank 1: %v", k, got)
		}
	}
}

func TestDroppedContributionIsNotOffered(t *testing.T) {
	sh := roundOf(t, 2, func(*Config) {}).shards[0]
	sh.outs = nil
	if sh.offers.send(offer{member: members(1)[0]}); len(sh.outs) > 0 {
		t.Errorf("the shard sends %+v", sh.outs)
	}
}

func TestManyOffersAreRepeatedLessOften(t *testing.T) {
	for offered, want := range map[int]int{fewOffers: 20, 1000: 2} {
		o := roundOf(t, 2, func(*Config) {}).shards[0].offers
		o.now, o.led.Study.Unanswered, o.led.Next, o.outs = 0, true, 1, nil
		for rank := range offered {
			o.reports[offer{rank: rank}] = wire.Header{}
		}
		for range 20 {
			o.now += reportEvery
			o.repeat()
		}
		if len(o.outs) != want*offered {
			t.Errorf("%d messages for %d offers, want %d for each", len(o.outs), offered, want)
		}
	}
}

func TestRowsOfAnotherVersionAreNotRestored(t *testing.T) {
	restored, later := storyOfFile(t, 1, oneTable).shards[0], storyOfFile(t, 1, "seed: 1")
	later.step(0)
	restored.tables.closer = later.shards[0].closer
	if restored.tables.checkVersions() == nil {
		t.Error("rows of version 0 pass with chunks of version 1")
	}
}

func TestNoiseIsOfferedOnceAndOnlyForTheNextRound(t *testing.T) {
	sh := roundOf(t, 2, func(*Config) {}).shards[0]
	sh.cfg.Privacy = new(privacy.Plan)
	sh.outs = nil
	for _, step := range []uint64{1, 0, 0} {
		sh.led.Round.Step = step
		sh.offerNoise()
	}
	if len(sh.outs) != 1 || sh.outs[0].H.Step != 0 {
		t.Errorf("the shard sends %+v, want one offer for step 0", sh.outs)
	}
}

func TestStepKeepsTheLossOfADroppedPush(t *testing.T) {
	sh := newStory(t, sgdJob(t, 1, 2), 1).shards[0]
	sc := new(model.Step)
	sc.Agg.Begin(sh.cfg.Agg.Spec(), 0, 1, []aggregate.Meta{{Examples: 1, Loss: 3}}, nil)
	sh.log.completeScalars(sc, sh.cfg.Chunks)
	if got := sc.Agg.Rows[0].Loss; got != 3 {
		t.Errorf("the loss is %v, want 3", got)
	}
}
