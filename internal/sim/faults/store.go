package faults

import (
	"time"

	"tributary/internal/core/ledger"
)

// fill makes the store refuse writes for a while.
func (w *world) fill() {
	w.auth.full = w.now + w.between(100*time.Millisecond, 8*time.Second)
	w.log("authority", "is full", uint64(w.auth.full))
}

// putHistory stores the record of a job that has made 100,000 decisions while it waited for its servers.
func (w *world) putHistory() {
	const n = 100_000
	ranks := make([]ledger.Member, w.pipe.Ranks)
	rec := ledger.Record{State: ledger.State{N: n - 1, View: n - 1, Ranks: ranks, Since: make([]uint64, len(ranks))},
		Last: &ledger.Decision{N: n, Kind: ledger.View, View: n, Ranks: ranks}}
	a := &w.auth
	a.revision++
	a.record, a.written, a.led = rec.Encode(), a.revision, *rec.Sum()
	a.led.Keep = w.plan.Keep
	w.counts.OldJobs++
}

// detours holds the pairs of processes without a direct connection, whose tensors go through the broker. Such tensors
// are always copied: they use neither shared memory nor direct reads into the worker's buffer.
type detours map[[2]string]bool

func (d detours) has(from, to string) bool { return len(d) > 0 && d[[2]string{from, to}] }

func (w *world) drawDetours() {
	if w.plan.Faults.Detour == 0 {
		return
	}
	w.detours = detours{}
	for _, server := range w.servers {
		for _, worker := range w.workers {
			if !w.chance(w.plan.Faults.Detour) {
				continue
			}
			w.detours[[2]string{server.name, worker.name}] = true
			for k, owner := range w.owners {
				if owner == server.name {
					w.detours[[2]string{worker.name, shardName(k)}], w.detours[[2]string{shardName(k), worker.name}] = true, true
				}
			}
		}
	}
}
