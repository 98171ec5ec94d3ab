package learners

import (
	"strings"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/server/coord"
	"tributary/job/plan"
	"tributary/shard"
)

// A shard drops invalid updates, which the status counts. When it is short of room, it defers the updates for the most
// distant rounds.
func TestShardRefuses(t *testing.T) {
	p := compile(t, plan.Compile, "ranks: 1, shards: 1, diloco: {fragments: 4}, encoding: int4")
	tail := wire.Int4.Append(nil, make([]float32, 125), &wire.How{})
	p.DiLoCo.Room = int64(6 * len(tail)) // three updates
	s := shard.New(shard.ConfigOf(&p.Terms, &p.Update, 0))
	ds := []*ledger.Decision{{N: 1, Kind: ledger.View, View: 1, Ranks: []ledger.Member{{Worker: "w", Incarnation: 1}}}, {N: 2, Kind: ledger.Begin, Timeline: 1, Epochs: []uint64{0}}}
	for _, d := range ds {
		s.Handle(wire.NewMessage(wire.Header{Kind: wire.News, Job: p.Job, Seq: d.N}, d.Encode(), nil), 0)
	}
	c := coord.New(coord.ConfigOf(p.Plan()), ledger.Sum(ledger.State{}, ds), 1, 0)
	from := func(k wire.Kind, tail []byte) *wire.Message {
		return wire.NewMessage(wire.Header{Kind: k, Job: p.Job, Timeline: 1, Worker: "w", Incarnation: 1, Run: 1, Seq: 1, Text: protocol.OwnVersions().String(), CRC: wire.Checksum(tail)}, tail, nil)
	}
	c.Handle(from(wire.Join, nil), 0)
	c.Enlisted("w", 1, 1, 0)
	c.Handle(from(wire.Call, protocol.Pace{Step: 1, Upload: 420}.Encode()), 0)
	for i, x := range []struct {
		round, version uint64
		chunk          uint32
		tail           []byte
		want           wire.Code
	}{
		{0, 1, 0, tail, wire.ErrGone},
		{1, 0, 2, tail, wire.ErrBadShape},
		{2, 0, 2, append([]byte{0x80, 0x7f}, tail[2:]...), wire.ErrNotFinite},
		{4, 1, 0, tail, wire.ErrAhead},
		{3, 0, 3, tail, wire.ErrBusy},
		{2, 0, 2, tail, wire.OK},
		{1, 0, 1, tail, wire.OK},
		{0, 0, 0, tail, wire.OK},
	} {
		m := from(wire.Push, x.tail)
		m.Step, m.Pulled, m.Chunk, m.Encoding, m.Count = x.round, x.version, x.chunk, wire.Int4, 125
		for _, o := range s.Handle(m, 0) {
			if o.Kind == shard.ToCoord {
				c.Handle(wire.NewMessage(o.H, o.Tail, nil), 0)
			} else if o.H.Code != x.want {
				t.Errorf("push %d: %v, want %v", i, o.H.Code, x.want)
			}
		}
	}
	for i, why := range []string{"its update was dropped: ", "w was in none of the last 9 rounds: a fragment takes 7 min"} {
		for round := range 10 {
			d := &ledger.Decision{N: c.Ledger().N + 1, Kind: ledger.Close, Timeline: 1, Step: c.Ledger().Next}
			if i == 1 && round == 0 {
				d.Ranks, d.Updates = ds[0].Ranks, make([]ledger.Update, 1)
			}
			c.Recalled(&ledger.Record{Last: d}, d.N, 0)
		}
		if l := c.Status(0).Learners; len(l) != 1 || l[0].Dropped != 3 || !l[0].Absent || !strings.Contains(l[0].Why, why) {
			t.Errorf("%+v: want 3 dropped updates and %q", l, why)
		}
	}
}

// The memory budget need not hold all updates that the learners could send at once.
func TestBudget(t *testing.T) {
	compile(t, plan.Compile, "ranks: 512, memory_budget: 1MiB, diloco: {fragments: 2}")
}
