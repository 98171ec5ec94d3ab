package restore

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
)

func cut(timeline, step uint64) ledger.CheckpointID {
	return ledger.CheckpointID{Timeline: timeline, Step: step}
}

func files(shard int, ids ...ledger.CheckpointID) (parts []ledger.Part) {
	for _, id := range ids {
		parts = append(parts, ledger.Part{Cut: id, Shard: shard})
	}
	return parts
}

// A server that has continued from an old store has higher numbers, and still the older checkpoint.
func TestRecordPrefersTheNewerHistory(t *testing.T) {
	terms := &protocol.Terms{Job: "j", Shards: 1, Ranks: 1, Steps: 1000, Phases: 1}
	newest, diverged := cut(1, 100), cut(2, 40)
	rec, err := Record(terms, []Holding{
		{Node: "diverged", Files: files(0, diverged), Decided: ledger.State{N: 30, Timeline: 2, Cuts: []ledger.CheckpointID{diverged}}},
		{Node: "returned", Files: files(0, newest), Decided: ledger.State{N: 15, Timeline: 1, Cuts: []ledger.CheckpointID{newest}}},
	}, 1000)
	if err != nil || rec.Base != newest || rec.Timeline <= 2 {
		t.Errorf("%+v, %v", rec, err)
	}
}

func TestRecord(t *testing.T) {
	type cuts = []ledger.CheckpointID
	const now = 1_800_000_000_000
	terms := &protocol.Terms{Job: "j", Shards: 2, Ranks: 2, Steps: 100, Phases: 1}
	a, b, c, last := cut(1, 10), cut(1, 20), cut(2, 15), cut(1, 100)
	for name, x := range map[string]struct {
		one               Holding
		other             cuts // of shard 1
		whole, left       cuts
		stopped, finished bool
		err               error
		says              string
	}{
		"files alone":            {one: Holding{Files: files(0, a, b)}, other: cuts{a, b}, whole: cuts{a, b}},
		"the latest lacks one":   {one: Holding{Files: files(0, a, b)}, other: cuts{a}, whole: cuts{a}, left: cuts{b}},
		"a later timeline":       {one: Holding{Files: files(0, a, b, c)}, other: cuts{a, b, c}, whole: cuts{a, c}, left: cuts{b}},
		"fewer shards since":     {one: Holding{Files: files(0, a, c), Shardings: []ledger.Sharding{{Timeline: 2, Shards: 1}}}, other: cuts{a}, whole: cuts{a, c}},
		"taken back by the user": {one: Holding{Files: files(0, a, b), Decided: ledger.State{N: 9, Timeline: 2, Cuts: cuts{a}, Left: cuts{b}}}, other: cuts{a, b}, whole: cuts{a}, left: cuts{b}},
		"stopped":                {one: Holding{Files: files(0, a), Decided: ledger.State{N: 9, Timeline: 1, Stopped: true}}, other: cuts{a}, whole: cuts{a}, stopped: true},
		"moving":                 {one: Holding{Files: files(0, a), Decided: ledger.State{N: 9, Timeline: 1, Stopped: true, Moving: true}}, other: cuts{a}, whole: cuts{a}},
		"finished":               {one: Holding{Files: files(0, last)}, other: cuts{last}, whole: cuts{last}, finished: true},
		"before the first":       {one: Holding{Decided: ledger.State{N: 2, Timeline: 1}}},
		"none is whole":          {other: cuts{a, b}, err: ErrIncomplete, says: "step 20 lacks shards [0]"},
		"the clock an hour back": {one: Holding{Revision: now + 3_599_999}, err: ErrClock, says: "1h0m0s behind"},
	} {
		x.one.Node = "one"
		rec, err := Record(terms, []Holding{x.one, {Node: "other", Files: files(1, x.other...)}}, now)
		if err == nil {
			rec, err = ledger.DecodeRecord(rec.Encode())
		}
		if err != nil || x.err != nil {
			if !errors.Is(err, x.err) || !strings.Contains(err.Error(), x.says) {
				t.Errorf("%s: %v, want %v with %q", name, err, x.err, x.says)
			}
			continue
		}
		if s := rec.Sum(); !slices.Equal(s.Cuts, x.whole) || !slices.Equal(s.Left, x.left) || s.Stopped != x.stopped || s.Finished != x.finished || s.N < now || s.Timeline <= 2 {
			t.Errorf("%s: %+v", name, s)
		}
	}
}

// The servers keep a state for each client under its number, so a name must keep its number.
func TestRecordKeepsRegisteredClients(t *testing.T) {
	names := []string{"clinic-b", "", "clinic-a"}
	rec, err := Record(&protocol.Terms{Job: "j", Shards: 1, Ranks: 3, Steps: 10, Phases: 1}, []Holding{{Node: "one", Decided: ledger.State{N: 2, Clients: names}}}, 1000)
	if err != nil || !slices.Equal(rec.Clients, names) {
		t.Errorf("%+v, %v", rec, err)
	}
}

// Checkpoint 25 was an extra one, and stays only as the fallback of the extra checkpoint 28. It must not take the place
// of a regular one after a restore.
func TestRecordKeepsTheFallback(t *testing.T) {
	type cuts = []ledger.CheckpointID
	terms := &protocol.Terms{Job: "j", Shards: 1, Ranks: 1, Steps: 100, Phases: 1, Checkpoints: 3}
	a, b, fallback, extra, later := cut(1, 10), cut(1, 20), cut(1, 25), cut(1, 28), cut(1, 30)
	decided := ledger.State{N: 9, Timeline: 1, Cuts: cuts{a, b, fallback, extra}, Extra: ledger.ExtraCheckpoint{Cut: extra},
		Fallback: ledger.Fallback{Cut: fallback, For: extra, Displaced: true}}
	for name, c := range map[string]struct {
		onDisk, kept cuts
		fallsBack    bool
	}{
		"all are complete":      {cuts{a, b, fallback, extra}, cuts{a, b}, true},
		"the latest is lost":    {cuts{a, b, fallback}, cuts{a, b}, false},
		"the fallback is lost":  {cuts{a, b, extra}, cuts{a, b}, false},
		"the journal is behind": {cuts{a, b, fallback, extra, later}, cuts{b, later}, false},
	} {
		rec, err := Record(terms, []Holding{{Node: "one", Files: files(0, c.onDisk...), Decided: decided}}, 1000)
		if err != nil {
			t.Fatal(err)
		}
		s := rec.Sum()
		if id, has := s.FallbackOfNewest(); has != c.fallsBack || has && id != fallback {
			t.Errorf("%s: the fallback is %v, %v", name, id, has)
		}
		s.Apply(&ledger.Decision{N: s.N + 1, Kind: ledger.Checkpoint, Timeline: s.Timeline, Step: 40})
		if want := append(c.kept, cut(s.Timeline, 40)); !slices.Equal(s.Cuts, want) {
			t.Errorf("%s: the job keeps %v, want %v", name, s.Cuts, want)
		}
	}
}
