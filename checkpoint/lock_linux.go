package checkpoint

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

// LockID identifies the lock that [Lock] took on a folder, by boot, device and inode. A process
// that holds it knows that every other one with this ID has ended. A copied folder has another
// ID. It is "" where the system does not tell.
func LockID(dir string) string {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	var s syscall.Stat_t
	if err != nil || syscall.Stat(filepath.Join(dir, lockFile), &s) != nil {
		return ""
	}
	return fmt.Sprintf("%s/%d/%d", bytes.TrimSpace(boot), s.Dev, s.Ino)
}
