//go:build amd64 || arm64

package e2e

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// refuseCalls makes system calls fail in the processes that the test's goroutine starts from now on. The test must
// not be parallel: the end of its thread kills all children of that thread, also those of other tests (see [ownGroup]).
func refuseCalls(t *testing.T, calls ...uint32) {
	runtime.LockOSThread() // The filter belongs to this thread, which ends with the test.
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}}
	for _, call := range calls {
		filter = append(filter,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ, K: call, Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM)})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW})
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	closed(t, unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
	if _, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program))); errno != 0 {
		t.Fatal(errno)
	}
}

// An SMB share of another user has neither chmod nor hard links. Secrets are private all the same.
func TestVolumeWithoutChmod(t *testing.T) {
	closed(t, build()) // The compiler must not inherit the filter.
	refuseCalls(t, unix.SYS_FCHMOD, unix.SYS_FCHMODAT, unix.SYS_FCHMODAT2, unix.SYS_LINKAT)
	dir := t.TempDir()
	start(t, "secrets", "ps", "keys", filepath.Join(dir, "secrets")).succeeds()
	start(t, "keys", "ps", "keys", filepath.Join(dir, "keys"), "--address", "127.0.0.1:4222").succeeds()
	start(t, "up", "ps", "up", write(t, smallJob(t, "steps=10", "workers=1", "servers=1")), "--dir", filepath.Join(dir, "run")).succeeds()
	for _, name := range []string{"secrets/token", "keys/operator.creds", "run/model.safetensors", "run/curves.png"} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Error(err)
		} else if info.Size() == 0 || !strings.HasPrefix(name, "run/") && info.Mode().Perm() != 0o600 {
			t.Errorf("%s has %d bytes and the mode %v", name, info.Size(), info.Mode())
		}
	}
}
