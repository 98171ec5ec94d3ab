//go:build linux || darwin

package node

import (
	"slices"
	"syscall"
)

// networkFileSystems holds the numbers by which Linux identifies NFS, SMB, CIFS, Ceph, Lustre, GPFS and BeeGFS.
var networkFileSystems = []uint32{0x6969, 0xfe534d42, 0xff534d42, 0x00c36400, 0x0bd00bd0, 0x47504653, 0x19830326}

// diskOf describes the file system of dir, and reports whether its free space is known.
func diskOf(dir string) (disk diskSpace, known bool) {
	var fs syscall.Statfs_t
	if syscall.Statfs(dir, &fs) != nil || fs.Blocks == 0 {
		return diskSpace{}, false
	}
	free := min(fs.Bavail*uint64(fs.Bsize), 1<<62) // Some network file systems report 8 EiB.
	return diskSpace{free: int64(free), shared: slices.Contains(networkFileSystems, uint32(fs.Type))}, true
}
