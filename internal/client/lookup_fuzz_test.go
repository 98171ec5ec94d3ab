package client

import (
	"testing"

	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/internal/core/ledger"
)

// FuzzRowMessages replaces the payload and the numbers of each message about rows. No shard and no session may panic.
func FuzzRowMessages(f *testing.F) {
	ids := []int64{0, 1, 2}
	f.Add((&wire.TableRows{IDs: ids[:1], Values: make([]float32, referenceDim)}).Append(nil), uint64(0), uint32(0))
	f.Add((&wire.TableRows{IDs: ids}).Append(nil), uint64(1<<64-1), uint32(1))
	f.Add(make([]byte, 4*referenceDim), uint64(1), uint32(0))
	f.Fuzz(func(t *testing.T, payload []byte, n uint64, chunk uint32) {
		r, s, work := oneRank(t, nil)
		h := s.header(wire.Found)
		h.Epoch, h.Step, h.Lo, h.Chunk, h.CRC = r.led.Epochs[0], n, n, chunk, wire.Checksum(payload)
		outs, _ := s.Lookup(&work, []Lookup{{Table: "user", IDs: ids}}, r.now)
		h.Seq = outs[0].H.Seq
		r.toWorker(s, h, payload)
		r.settle()

		r.tamper = func(m *wire.Message) bool {
			if m.Kind == wire.Push && m.Role == role.Embeddings && m.Chunk == chunk {
				m.Tail, m.CRC = payload, h.CRC
			}
			return true
		}
		if err := r.push(s, ones(&work, ids...)); err != nil {
			t.Fatal(err)
		}
		r.decide(ledger.Decision{Kind: ledger.Finish})
		for _, h.Kind = range []wire.Kind{wire.Lookup, wire.Scan} {
			r.toShard(0, h, payload)
		}
		r.settle()
	})
}
