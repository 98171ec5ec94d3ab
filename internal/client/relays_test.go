package client

import (
	"slices"
	"testing"

	"tributary/layout"
)

func TestChoiceOfRelays(t *testing.T) {
	for name, x := range map[string]struct {
		connected, local []int // shards
		want             []int // by node; −1 stands for the broker
	}{
		"the server on this machine":   {[]int{0, 1, 2, 3, 4, 5}, []int{2, 3}, []int{2, 2, 2, 2}},
		"all servers in turn":          {[]int{0, 1, 2, 3, 4, 5}, nil, []int{0, 2, 4, 0}},
		"only those that are in reach": {[]int{1, 4, 5}, nil, []int{1, 4, 1, 4}},
		"the broker":                   {nil, nil, []int{-1, -1, -1, -1}},
	} {
		r := relays{&core{ranges: make([]layout.Range, 6)}}
		r.led.Owners = []int{0, 0, 1, 1, 2, 2}
		r.cfg.Reaches = func(k int) (bool, bool) { return slices.Contains(x.connected, k), slices.Contains(x.local, k) }
		for node, want := range x.want {
			if got, ok := r.Choose(node); ok != (want >= 0) || ok && got != want {
				t.Errorf("%s: node %d gets shard %d (%v), want %d", name, node, got, ok, want)
			}
		}
		if r.Reaches(6) {
			t.Errorf("%s: a shard that does not exist is in reach", name)
		}
	}
}
