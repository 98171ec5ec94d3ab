package checkpoint

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

// LockID identifies the lock that [Lock] took on a folder, by boot ID, device and inode. A process that holds the lock
// knows that every other process with this ID has exited. A copied folder has another ID. LockID returns "" if the
// system does not provide this information.
func LockID(dir string) string {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	var s syscall.Stat_t
	if err != nil || syscall.Stat(filepath.Join(dir, lockFile), &s) != nil {
		return ""
	}
	return fmt.Sprintf("%s/%d/%d", bytes.TrimSpace(boot), s.Dev, s.Ino)
}
