package node

import (
	"testing"

	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/layout"
)

func TestSocketsFor(t *testing.T) {
	for _, c := range []struct {
		params, servers, workers int
		ranks                    string // the worker of each
		want                     int
	}{
		{1<<20 - 1, 2, 2, "ab", 1},
		{1 << 20, 1, 1, "", 8},
		{1 << 20, 2, 2, "aaaabbbb", 8},
		{1 << 20, 3, 2, "ab", 4},
		{1 << 20, 1, 4, "", 3},
		{1 << 20, 8, 1, "a", 2},
		{1 << 20, 1, 1, "abcdefghijk", 1},
	} {
		plan, led := protocol.Plan{Workers: c.workers}, ledger.State{}
		plan.Layout = &layout.Layout{P: c.params}
		for _, name := range c.ranks {
			led.Ranks = append(led.Ranks, ledger.Member{Worker: string(name)})
		}
		if got := socketsFor(&plan, &led, c.servers); got != c.want {
			t.Errorf("%+v: %d sockets", c, got)
		}
	}
}
