//go:build unix

package recovery

import "syscall"

// freeBytes returns the free space on the disk of dir, and whether the system knows it.
func freeBytes(dir string) (free uint64, known bool) {
	var disk syscall.Statfs_t
	if syscall.Statfs(dir, &disk) != nil || disk.Blocks == 0 {
		return 0, false
	}
	return uint64(disk.Bavail) * uint64(disk.Bsize), true
}
