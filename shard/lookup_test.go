package shard

import (
	"bytes"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/optim"
)

func TestLookupReadsTheNamedVersion(t *testing.T) {
	s := storyOfFile(t, 1, oneTable)
	s.stepWithRows(0, 1)
	s.stepWithRows(1, 1)
	s.stepWithRows(2, 1, 3)
	ids := encodedRows([]int64{3, 1, 5})
	rows := func(x ...float32) []byte { return wire.Bytes32(x) }
	for name, c := range map[string]struct {
		request   wire.Header
		ids, want []byte
		code      wire.Code
	}{
		"the newest version":   {wire.Header{Step: protocol.Latest}, ids, rows(7, 7, 10), wire.OK},
		"the previous version": {wire.Header{Step: 2}, ids, rows(10, 8, 10), wire.OK},
		"an evaluation":        {wire.Header{Step: 3, Point: optim.Eval}, ids, append(rows(7, 7, 0), 1, 1, 0), wire.OK},
		"a probe":              {wire.Header{Step: 3, Probe: 1}, ids, nil, wire.OK},
		"a dropped version":    {wire.Header{Step: 0}, ids, nil, wire.ErrGone},
		"a future version":     {wire.Header{Step: 4}, ids, nil, wire.ErrAhead},
		"a future timeline":    {wire.Header{Step: 3, Timeline: 2}, ids, nil, wire.ErrAhead},
		"a damaged request":    {wire.Header{Step: 3, CRC: 1}, ids, nil, wire.ErrBadCRC},
		"a truncated request":  {wire.Header{Step: 3}, ids[:16], nil, wire.ErrBadShape},
		"too many ids":         {wire.Header{Step: 3}, encodedRows(make([]int64, 1<<18)), nil, wire.ErrTooLarge},
	} {
		c.request.Kind, c.request.Seq = wire.Lookup, 7
		reply, got := s.readFirstShard(c.request, c.ids)
		if reply.Code != c.code || !bytes.Equal(got, c.want) || reply.Seq != 7 || reply.CRC != wire.Checksum(got) {
			t.Errorf("%s: got %x in %+v, want %x and %v", name, got, reply, c.want, c.code)
		}
	}
}

func TestLookupOfAnotherShardsRow(t *testing.T) {
	s := storyOfFile(t, 2, oneTable)
	ids := encodedRows(s.idsOfChunk(s.shards[1].cfg.Chunks.Lo, 1))
	if reply, _ := s.readFirstShard(wire.Header{Kind: wire.Lookup}, ids); reply.Code != wire.ErrBadShape {
		t.Errorf("got %+v", reply)
	}
}

func TestScanPagesThroughAJobAtRest(t *testing.T) {
	s := storyOfFile(t, 1, oneTable)
	s.stepWithRows(0, -4, 1, 2, 3)
	scan := func(page wire.Page) (wire.Header, []byte) {
		h := wire.Header{Kind: wire.Scan}
		page.Put(&h)
		return s.readFirstShard(h, nil)
	}
	if reply, _ := scan(wire.Page{}); reply.Code != wire.ErrBusy {
		t.Errorf("while the job runs: %+v", reply)
	}
	s.decide(ledger.Decision{Kind: ledger.Stop, Step: 1})
	s.decide(ledger.Decision{Kind: ledger.Checkpoint, Step: 1})
	for page, want := range map[wire.Page][]byte{
		{}:                           encodedRows([]int64{-4, 1, 2, 3}, 14, 9, 8, 7),
		{FirstRow: 2, IDsOnly: true}: encodedRows([]int64{2, 3}),
		{FirstRow: 4}:                nil,
	} {
		if reply, got := scan(page); !bytes.Equal(got, want) || wire.TableSizeOf(&reply).Rows != 4 {
			t.Errorf("%+v: got %x in %+v, want %x", page, got, reply, want)
		}
	}
	if reply, _ := scan(wire.Page{Table: 1}); reply.Code != wire.ErrBadShape {
		t.Errorf("an unknown table: %+v", reply)
	}
}
