package direct

import "testing"

func TestStripesAreCutWhileTheNetworkIsTheLimit(t *testing.T) {
	c := &stripedConn{}
	c.pace.fast.Store(true)
	for _, phase := range []struct {
		oneIn int // of the writes leaves a backlog
		cut   bool
	}{{8, false}, {2, true}, {1, true}, {8, false}} {
		for i := range 200 {
			c.need.count(i%phase.oneIn == 0)
		}
		if cut := c.headerFor(1<<20)&uncut == 0; cut != phase.cut {
			t.Errorf("with a backlog after one write in %d, stripes are cut: %v", phase.oneIn, cut)
		}
	}
}
