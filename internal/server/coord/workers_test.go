package coord

import (
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
)

func TestNewWorkerGetsRanksOnceItHasAllDecisions(t *testing.T) {
	o := running(t, nil)
	o.auto = false
	o.join("c", 3)
	o.auto = true
	o.do(o.c.Enlisted("c", 3, 9, o.now))
	all := o.c.Ledger().N
	for _, known := range []uint64{all - 1, all} {
		o.hear(wire.Header{Kind: wire.Beat, Worker: "c", Incarnation: 9, Seq: 3, Known: known}, nil)
		o.tick(timeout / 4)
		ranks := o.c.Ledger().Ranks
		if slices.Contains(ranks, ledger.Member{Worker: "c", Incarnation: 9}) != (known == all) {
			t.Errorf("c has %d of %d decisions, and the ranks are with %v", known, all, ranks)
		}
	}
}
