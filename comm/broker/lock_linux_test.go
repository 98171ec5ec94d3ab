package broker

import (
	"errors"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A filter on the test's own thread makes flock fail as it does on some Lustre mounts.
func TestFileSystemWithoutLocks(t *testing.T) {
	runtime.LockOSThread() // The thread and its filter end with the test.
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_FLOCK, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&program)))
	if err != nil || errno != 0 {
		t.Skipf("NOT RUN: this system has no filters for system calls: %v, %v", err, errno)
	}
	_, err = Start(Options{StoreDir: t.TempDir()})
	if !errors.Is(err, unix.ENOSYS) || errors.Is(err, ErrStoreInUse) || !strings.Contains(err.Error(), "local disk") {
		t.Errorf("Start = %v", err)
	}
}
