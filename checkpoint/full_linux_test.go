package checkpoint

import (
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"

	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
	"tributary/layout"
)

const inside = "TRIBUTARY_TEST_FULL_DISK"

// A full disk: the cut is not there, the one before is whole, nothing is left
// over, and there is room again for a smaller one. The disk is a small tmpfs in a
// mount namespace of a second process, which needs no root where the system lets
// users have one; else the process may write no large file.
func TestFullDisk(t *testing.T) {
	if os.Getenv(inside) == "" {
		for _, flags := range []uintptr{syscall.CLONE_NEWNS, syscall.CLONE_NEWNS | syscall.CLONE_NEWUSER, 0} {
			cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestFullDisk$", "-test.v")
			cmd.Env = append(os.Environ(), inside+"="+t.TempDir())
			cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: flags}
			if flags&syscall.CLONE_NEWUSER != 0 {
				cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}}
				cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}}
			}
			out, err := cmd.CombinedOutput()
			if exit := (&exec.ExitError{}); err != nil && !errors.As(err, &exit) {
				continue // no such namespace for us
			}
			if err != nil {
				t.Errorf("%v\n%s", err, out)
			}
			t.Logf("%s", out)
			return
		}
		t.Fatal("no second process can be started")
	}
	dir := os.Getenv(inside)
	want := syscall.ENOSPC
	err := syscall.Mount("none", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, "")
	if err == nil {
		err = syscall.Mount("none", dir, "tmpfs", 0, "size=1m")
	}
	if err != nil {
		t.Logf("no small tmpfs (%v): a limit on the size of files in its place", err)
		signal.Ignore(syscall.SIGXFSZ)
		if err := syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: 1 << 20, Max: 1 << 20}); err != nil {
			t.Fatal(err)
		}
		want = syscall.EFBIG
	}
	d := serving(t, Dir{Path: filepath.Join(dir, "job")}, 0)
	first, second := ledger.CheckpointID{Timeline: 1, Step: 10}, ledger.CheckpointID{Timeline: 1, Step: 20}
	if err := d.Save(0, first, sample()); err != nil {
		t.Fatal(err)
	}
	for _, n := range []int{1 << 18, 1 << 20, 1 << 23} { // of one transaction, and of several
		large := []snapshot.Section{{Name: "params", Range: layout.Range{Hi: n}, F32: make([]float32, n)}}
		if err := d.Save(0, second, large); !errors.Is(err, want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%d parameters on a full disk: %v, want one line with %q", n, err, want)
		}
	}
	if got := names(t, d.Path); !reflect.DeepEqual(got, []string{"gen-1-10.shard-0.db", "shard-0.job"}) {
		t.Errorf("left are %q", got)
	}
	if got, err := d.Load(0, first); err != nil || !reflect.DeepEqual(got, sample()) {
		t.Errorf("the cut before: %v, %v", got, err)
	}
	if err := d.Save(0, second, sample()); err != nil {
		t.Errorf("a small one: %v", err)
	}
}
