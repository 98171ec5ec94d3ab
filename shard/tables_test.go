package shard

import (
	"math"
	"slices"
	"strings"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/internal/core/ledger"
	"tributary/internal/core/table"
)

// oneTable has rows of one weight, which starts at 10 and falls by each gradient.
const oneTable = "embeddings: {user: {dim: 1, rule: sgd, hyper: {lr: 1}, init: {kind: constant, scale: 10}}}"

// rowsMessage turns the push of a chunk into the push of its embedding rows.
func rowsMessage(h wire.Header, payload []byte) envelope {
	h.Role, h.Encoding, h.Count, h.CRC = role.Embeddings, wire.Tables, 0, wire.Checksum(payload)
	return envelope{int(h.Shard), h, payload}
}

func encodedRows(ids []int64, values ...float32) []byte {
	return (&wire.TableRows{IDs: ids, Values: values}).Append(nil)
}

// stepWithRows lets both ranks push a step in which the gradient of each of the ascending ids is the id.
func (s *story) stepWithRows(step uint64, ids ...int64) {
	for rank := range 2 {
		c := s.contribute(rank, step)
		c.examples = 1
		for _, m := range s.messages(c) {
			var rows wire.TableRows
			var payload []byte
			for _, id := range ids {
				if table.BucketOf(id, s.cfg.Layout.Chunks()) == int(m.h.Chunk) {
					rows.IDs = append(rows.IDs, id)
					rows.Values = append(rows.Values, float32(id))
					payload = rows.Append(nil)
				}
			}
			s.uploadAll(m, rowsMessage(m.h, payload))
		}
	}
	s.at(step + 1)
}

// idsOfChunk returns the lowest n ids whose rows the chunk owns.
func (s *story) idsOfChunk(chunk, n int) (ids []int64) {
	for id := int64(0); len(ids) < n; id++ {
		if table.BucketOf(id, s.cfg.Layout.Chunks()) == chunk {
			ids = append(ids, id)
		}
	}
	return ids
}

func TestInvalidRowsAreRefusedBeforeStaging(t *testing.T) {
	s := storyOfFile(t, 1, oneTable)
	own := s.idsOfChunk(0, 2)
	valid := encodedRows(own, 1, 1)
	for want, payload := range map[string][]byte{
		"push the sum of its gradients": encodedRows([]int64{own[0], own[0]}, 1, 1),
		"in ascending order":            encodedRows([]int64{own[1], own[0]}, 1, 1),
		"push it with chunk 1":          encodedRows(s.idsOfChunk(1, 1), 1),
		"repeated or out of order":      slices.Concat(valid, valid),
		"embedding rows of chunk 0":     valid[:16],
		"NaN":                           encodedRows(own, 1, float32(math.NaN())),
	} {
		s.uploadAll(rowsMessage(s.messages(s.contribute(0, 0))[0].h, payload))
		if got := s.last(); got.Code == wire.OK || !strings.Contains(got.Text, want) {
			t.Errorf("got %v: %s; want a refusal with %q", got.Code, got.Text, want)
		}
	}
	s.balanced()
}

func TestRollbackRestoresRows(t *testing.T) {
	s := storyOfFile(t, 1, oneTable+", checkpoint: {every: 1}")
	s.stepWithRows(0, 1, 2)
	s.decide(ledger.Decision{Kind: ledger.Checkpoint, Step: 1})
	s.stepWithRows(1, 2, 3)
	s.decide(ledger.Decision{Kind: ledger.Begin, Timeline: 2, Step: 1, CutTimeline: 1, Epochs: s.epochs()})
	_, rows := s.readFirstShard(wire.Header{Kind: wire.Lookup, Timeline: 2, Step: 1}, encodedRows([]int64{1, 2, 3}))
	sameBits(t, "rows", wire.ViewFloat32s(rows), []float32{9, 8, 10})
	if got := s.shards[0].Stats().Tables; len(got) != 1 || got[0].Name != "user" || got[0].Rows != 2 {
		t.Errorf("the tables are %+v, want two rows of user", got)
	}
}

func TestFullTablesWithholdTheNextVersion(t *testing.T) {
	cfg := storyOfFile(t, 1, oneTable).cfg
	cfg.EmbeddingMemory = 2 * cfg.Tables()[0].RowBytes() * int64(cfg.Layout.Chunks())
	s := newStory(t, cfg, 1)
	for step, rows := range []int{2, 3} {
		s.stepWithRows(uint64(step), s.idsOfChunk(0, rows)...)
		reply, _ := s.readFirstShard(wire.Header{Kind: wire.Pull, Step: uint64(step + 1)}, nil)
		if served := reply.Kind == wire.Params; served != (rows == 2) {
			t.Errorf("with %d rows where 2 fit, a pull gets %+v", rows, reply)
		}
	}
}

func TestFullTablesBroadcastNoFurtherVersion(t *testing.T) {
	cfg := storyOfFile(t, 1, oneTable).cfg
	cfg.EmbeddingMemory = 2 * cfg.Tables()[0].RowBytes() * int64(cfg.Layout.Chunks())
	cfg.Broadcast = true
	s := newStory(t, cfg, 1)
	s.stepWithRows(0, s.idsOfChunk(0, 2)...)
	s.stepWithRows(1, s.idsOfChunk(0, 3)...)
	if fits, exceeds := s.params[place{0, 1}], s.params[place{0, 2}]; fits == "" || exceeds != "" {
		t.Errorf("version 1 is published with %d bytes, and version 2 with %d", len(fits), len(exceeds))
	}
}

func TestFullTablesHaltAnAsynchronousJobAtOnce(t *testing.T) {
	tables := storyOfFile(t, 1, oneTable).shards[0].tables
	tables.traits.Lockstep = false
	tables.fullAt = tables.cfg.Steps // Versions count the steps of all ranks together.
	if step, full := tables.haltAt(); step != 0 || !full {
		t.Errorf("got step %d and %v, want a halt at once", step, full)
	}
}
