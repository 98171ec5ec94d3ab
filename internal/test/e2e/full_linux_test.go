package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"tributary/cluster/admin"
	"tributary/internal/core/watch"
	"tributary/internal/test/tier"
)

// TestFullDisk: a job whose server has no room for another checkpoint waits and says so, as
// its workers do, keeps those it has, and continues by itself once there is room.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	spec := smallJob(t, "name=full", "steps=1000000", "optimizer.schedule={kind: constant, warmup: 0}", "servers=1", "workers=1", "ranks=1", "checkpoint={every: 20, keep: 2}")
	r := newRig(t, spec)
	r.workers()
	r.until("two checkpoints", func(s *watch.Status) bool { return s.Checkpoint >= 40 })
	r.procs["ps-1"].kill()
	r.procs["ps-1"].exits(patience)
	want, release := fill(t, filepath.Join(r.dir, "ps-1", spec.Name))
	r.server("ps-1")
	s := r.until("it waits for the disk", func(s *watch.Status) bool {
		return s.WaitingFor != nil && s.WaitingFor.Kind == watch.ForCheckpoint && s.Step > s.Checkpoint
	})
	for _, text := range []string{s.WaitingFor.Text, s.Trouble, start(t, "status", "ps", "status", spec.Name, "--nats", r.url).succeeds()} {
		if !strings.Contains(text, "on ps-1 cannot save the checkpoint at step ") || !strings.Contains(text, want) {
			t.Errorf("said: %s; want %q", text, want)
		}
	}
	r.procs["w1"].says("cannot save the checkpoint at step ", patience)
	release()
	r.until("it goes on", func(now *watch.Status) bool {
		return now.State == "running" && now.Trouble == "" && now.Checkpoint > s.Checkpoint
	})
	start(t, "stop", "ps", "stop", spec.Name, "--nats", r.url).succeeds()
	end := r.until("the job stops", func(s *watch.Status) bool { return s.Ended() })
	got := r.result(end)
	r.end()
	short := *spec
	short.Steps = end.Checkpoint
	same(t, got, reference(t, &short))
}

// fill puts a folder on a disk that has room for little more than what is in it,
// and returns what writing says then and how to make room. Without the right to
// mount one, nobody may write to the folder.
func fill(t *testing.T, dir string) (says string, release func()) {
	t.Helper()
	full := t.TempDir()
	if err := syscall.Mount("none", full, "tmpfs", 0, "size=16m"); err != nil {
		t.Logf("no small tmpfs (%v): a folder without the right to write in its place", err)
		mode := func(m os.FileMode) {
			if err := os.Chmod(dir, m); err != nil {
				t.Fatal(err)
			}
		}
		mode(0o500)
		t.Cleanup(func() { os.Chmod(dir, 0o700) }) // so that it can be removed
		return "permission denied", func() { mode(0o700) }
	}
	t.Cleanup(func() { closed(t, syscall.Unmount(full, syscall.MNT_DETACH)) })
	if err := os.CopyFS(filepath.Join(full, "job"), os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(filepath.Join(full, "job"), dir); err != nil {
		t.Fatal(err)
	}
	fat := filepath.Join(full, "fat") // all but 100 kB
	if err := os.WriteFile(fat, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	var fs syscall.Statfs_t
	if err := syscall.Statfs(full, &fs); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(fat, make([]byte, int64(fs.Bavail)*fs.Bsize-100<<10), 0o600); err != nil {
		t.Fatal(err)
	}
	return "no space left on device", func() {
		if err := os.Remove(fat); err != nil {
			t.Fatal(err)
		}
	}
}

// TestDrainWithFullDisk: the drain of a server that cannot save a checkpoint fails with the cause and loses no step.
func TestDrainWithFullDisk(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	r := newRig(t, moving(t, "servers=2", "shards=2", "workers=1", "checkpoint.every=20", "timeouts.replace=1h"))
	r.workers()
	r.safe()
	if err := unix.Prlimit(r.procs["ps-1"].pid(), unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: 16 << 10, Max: unix.RLIM_INFINITY}, nil); err != nil {
		t.Fatal(err)
	}
	r.until("it waits for the disk", func(s *watch.Status) bool { return s.WaitingFor != nil && s.WaitingFor.Kind == watch.ForCheckpoint })
	r.ps(1, "on ps-1 cannot save the checkpoint", "drain", "ps-1")
	closed(t, unix.Prlimit(r.procs["ps-1"].pid(), unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: unix.RLIM_INFINITY, Max: unix.RLIM_INFINITY}, nil))
	r.ps(0, "can be stopped", "drain", "ps-1")
	if s := r.until("it runs on ps-2", func(s *watch.Status) bool { return s.State == watch.Running && s.Coordinator == "ps-2" }); s.Rollbacks > 0 {
		t.Errorf("%d rollbacks", s.Rollbacks)
	}
}

// TestStopWithFullDisk: a job that cannot save its steps stops only with --force. Both commands give the number of steps.
func TestStopWithFullDisk(t *testing.T) {
	t.Parallel()
	r := newRig(t, moving(t, "servers=1", "shards=1", "workers=1", "checkpoint.every=20"))
	r.workers()
	r.until("it has a checkpoint", func(s *watch.Status) bool { return s.Checkpoint > 0 })
	closed(t, unix.Prlimit(r.procs["ps-1"].pid(), unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: 16 << 10, Max: unix.RLIM_INFINITY}, nil))
	r.until("it waits for the disk", func(s *watch.Status) bool { return s.WaitingFor != nil && s.WaitingFor.Kind == watch.ForCheckpoint })
	r.ps(1, "steps that are not saved: repair the cause, or discard them with --force", "stop", r.spec.Name)
	before := r.status()
	if before.Unsaved == 0 || before.Rollbacks > 0 {
		t.Fatalf("after the refusal: %+v", before)
	}
	r.ps(0, fmt.Sprintf("has lost %d steps", before.Unsaved), "stop", r.spec.Name, "--force")
	if s := r.status(); s.State != watch.Stopped || s.Step != before.Checkpoint {
		t.Errorf("after --force: %+v", s)
	}
}

// TestForceWithFullDisk: a job that cannot save its steps moves only with --force, and then trains on.
func TestForceWithFullDisk(t *testing.T) {
	t.Parallel()
	for _, command := range [][]string{{"drain", "ps-1"}, {"rebalance", "moves"}, {"resume", "moves", "--shards", "3"}} {
		t.Run(command[0], func(t *testing.T) {
			t.Parallel()
			r := newRig(t, moving(t, "servers=0", "shards=2", "workers=1", "checkpoint.every=20", "timeouts.replace=1h"))
			r.workers()
			r.until("it has a checkpoint", func(s *watch.Status) bool { return s.Checkpoint > 0 })
			r.server("ps-2").says("is up", patience)
			r.safe()
			limit := func(bytes uint64) {
				closed(t, unix.Prlimit(r.procs["ps-1"].pid(), unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: bytes, Max: unix.RLIM_INFINITY}, nil))
			}
			limit(16 << 10)
			r.until("it waits for the disk", func(s *watch.Status) bool { return s.WaitingFor != nil && s.WaitingFor.Kind == watch.ForCheckpoint })

			ctx, interrupt := context.WithTimeout(t.Context(), patience)
			defer interrupt()
			switch command[0] {
			case "drain":
				advises(t, admin.Drain(ctx, r.nats, r.auth, "ps-1", func(string) { interrupt() }), "tributary status JOB says why")
			case "rebalance":
				interrupt()
				advises(t, admin.Rebalance(ctx, r.nats, r.rec), "see what it waits for: tributary status moves")
			}
			r.ps(0, "on ps-1 cannot save the checkpoint", "status", "moves")

			r.ps(1, "steps that are not saved: repair the cause, or discard them with --force", command...)
			before := r.status()
			if before.Unsaved == 0 || before.Rollbacks > 0 {
				t.Fatalf("after the refusal: %+v", before)
			}
			r.ps(0, fmt.Sprintf("has lost %d steps", before.Unsaved), append(command, "--force")...)
			limit(unix.RLIM_INFINITY)
			after := r.until("it saves new steps", func(s *watch.Status) bool { return s.State == watch.Running && s.Checkpoint > before.Step })
			left := slices.Equal(owners(&after), []string{"ps-2"})
			unfit := strings.Contains(r.procs["ps-1"].output(), "this server is unfit") // It then takes no shard.
			balanced := len(owners(&after)) == 2 || unfit && left
			moved := map[string]bool{"drain": left, "rebalance": balanced, "resume": len(after.Shards) == 3}
			if !moved[command[0]] {
				t.Errorf("after --force: %+v", after)
			}
			r.endsUndisturbed()
		})
	}
}
