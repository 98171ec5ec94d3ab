package coord

import (
	"reflect"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/measure"
)

// stopAlone is the stopping part of a job whose two shards are at step 10. It has no coordinator.
type stopAlone struct{ *stopping }

func newStopAlone() stopAlone {
	c := newCore(Config{Terms: protocol.Terms{Job: "job", Shards: 2, Steps: 100}, Nonce: 1}, 0)
	c.led.Timeline = 1
	at10 := shardInfo{shardTimeline: shardTimeline{lo: 10, hi: 10}}
	store, shards := &proposals{core: &c}, &shardReports{core: &c, all: []shardInfo{at10, at10}}
	st := &stopping{core: &c, store: store, shards: shards, placement: newPlacement(&c, store, shards)}
	st.reset()
	return stopAlone{st}
}

func TestStopping(t *testing.T) {
	type event func(stopAlone)
	ask := func(kind stopKind, why string) event {
		return func(s stopAlone) { s.requestSoon(kind, why, 0) }
	}
	reply := func(shard uint32, free uint64) event {
		return func(s stopAlone) {
			s.askHold(0)
			h := wire.Header{Shard: shard, Seq: s.hold.n, Step: s.hold.step, Lo: 10, Free: free}
			s.handleHeld(&wire.Message{Header: h})
		}
	}
	first, second := reply(0, 10), reply(1, 10)
	stay := func(s stopAlone) { s.requestStay("asked", 0) }
	move := ask(stopToMove, "leaving")
	finish := func(s stopAlone) { s.requestFinish(20, 0) }
	commit := func(s stopAlone) {
		d := s.due()
		d.N = s.led.N + 1
		s.led.Apply(d)
		s.applyStop(d)
	}
	rollBack := func(s stopAlone) {
		s.applyBegin(&ledger.Decision{Step: 11}, false)
		s.reset()
	}
	rival := func(s stopAlone) { s.noteAuthor(&ledger.Decision{Nonce: 2}) }
	closeStep := func(s stopAlone) { s.applyClose(&ledger.Decision{Step: 11}) }
	wait := func(s stopAlone) {
		s.requestInPlace(false, time.Second)
		s.requestInPlace(false, 2*stopPatience)
	}
	desert := func(s stopAlone) { s.requestInPlace(true, time.Second) }

	for _, c := range []struct {
		name   string
		events []event
		want   *ledger.Decision
	}{
		{"no request", []event{first, second}, nil},
		{"one promise", []event{stay, first}, nil},
		{"all promises", []event{stay, first, second}, &ledger.Decision{Step: 11, Reason: "asked"}},
		{"a shard is ahead", []event{stay, reply(1, 14), first, second}, &ledger.Decision{Step: 15, Reason: "asked"}},
		{"a move", []event{move, first, second}, &ledger.Decision{Step: 11, Reason: "leaving", Move: true}},
		{"a finish", []event{finish, first, second}, &ledger.Decision{Step: 20, Reason: finishReason, Final: true}},
		{"the reason does not decide the kind", []event{ask(stopToStay, finishReason), first, second},
			&ledger.Decision{Step: 11, Reason: finishReason}},
		{"a stop takes over a move's promises", []event{move, first, second, stay},
			&ledger.Decision{Step: 11, Reason: "asked"}},
		{"a stop follows a decided move", []event{move, first, second, commit, stay},
			&ledger.Decision{Step: 11, Reason: "asked"}},
		{"another coordinator cancels promises", []event{stay, first, second, rival}, nil},
		{"a closed step moves the target", []event{stay, first, second, closeStep, first, second},
			&ledger.Decision{Step: 12, Reason: "asked"}},
		{"a rollback cancels promises", []event{stay, first, second, rollBack}, nil},
		{"a stop outlasts a rollback", []event{stay, rollBack, first, second},
			&ledger.Decision{Step: 11, Reason: "asked"}},
		{"a rollback cancels a move", []event{move, rollBack, first, second}, nil},
		{"a rollback cancels a finish", []event{finish, rollBack, first, second}, nil},
		{"a move gives up on slow workers", []event{move, first, second, commit, wait, first},
			&ledger.Decision{Step: 10, Reason: "leaving", Move: true, InPlace: true}},
		{"a repair waits longer", []event{ask(stopToRepair, repairReason), first, second, commit, wait, first}, nil},
		{"a finish waits for slow workers", []event{finish, first, second, commit, wait, first}, nil},
		{"a finish gives up on absent workers", []event{finish, first, second, commit, desert, first},
			&ledger.Decision{Step: 10, Reason: finishReason, Final: true, InPlace: true}},
	} {
		s := newStopAlone()
		for _, happen := range c.events {
			happen(s)
		}
		if c.want != nil {
			c.want.Kind = ledger.Stop
		}
		if got := s.due(); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %+v is due, want %+v", c.name, got, c.want)
		}
	}
}

// The reasons are spelled out, because released programs have stored them.
func TestKindsOfStoredStops(t *testing.T) {
	full := "the embedding tables are full (the fullest chunk has exceeded its equal share of embedding_memory, " +
		"which is " + measure.FormatBytes(0) + "), and all steps are saved"
	for want, d := range map[stopKind]ledger.Decision{
		stopToStay:            {Reason: "asked to stop"},
		stopToFinish:          {Reason: "a worker ends the training", Final: true},
		stopToFinishElsewhere: {Final: true, Move: true},
		stopToMove:            {Reason: "ps-2 is leaving", Move: true},
		stopToRepair:          {Reason: "new backups are starting", Move: true},
		stopToSpread:          {Reason: "a further server takes shards", Move: true},
		stopToHalt:            {Reason: full, Move: true},
	} {
		s := newStopAlone()
		s.led.Apply(&ledger.Decision{N: 1, Kind: ledger.Stop, Step: 11, Reason: d.Reason, Move: d.Move, Final: d.Final})
		if got := s.decidedKind(); got != want {
			t.Errorf("%+v has kind %d, want %d", d, got, want)
		}
	}
}
