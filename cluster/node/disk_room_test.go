package node

import "testing"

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
