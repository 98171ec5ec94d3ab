//go:build linux || darwin

package node

import (
	"testing"

	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
)

func TestLowOnDisk(t *testing.T) {
	r := &jobRun{node: &Node{}, dir: t.TempDir(), pipe: &protocol.Plan{Terms: protocol.Terms{Shards: 16}}}
	disk, known := diskOf(r.dir)
	if !known || disk.shared {
		t.Skip("the temporary folder is not on a local disk")
	}
	r.pipe.CheckpointBytes = disk.free * 6 / 10
	for _, c := range []struct {
		replicas               int
		extra, oneMachine, low bool
	}{
		{16, true, false, true}, // One checkpoint would fit.
		{2, true, false, false},
		{2, true, true, true},
		{16, false, false, false},
	} {
		r.pipe.ExtraCheckpoints = c.extra
		r.node.opts.OneMachine = c.oneMachine
		if r.lowOnDisk(&ledger.State{}, c.replicas, nil) != c.low {
			t.Errorf("wrong result for %+v", c)
		}
	}
}

func TestShareOfDiskCountsAllCopies(t *testing.T) {
	const part, shards, replicas = 1 << 20, 10, 2
	for copies := 2; copies <= 3; copies++ {
		for disk, parts := range map[diskSpace]int{{}: copies * replicas, {shared: true}: copies * shards} {
			if got, want := disk.share(shards*part, shards, replicas, copies, nil), int64(parts)*withOverhead(part); got != want {
				t.Errorf("%d copies on %+v take %d bytes, want %d", copies, disk, got, want)
			}
		}
	}
}
