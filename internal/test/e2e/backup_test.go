package e2e

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/internal/test/tier"
	"tributary/job"
	"tributary/layout"
)

// backUp copies a folder that no process uses, and returns a function that puts the copy in its place.
func backUp(t *testing.T, dir string) (putBack func()) {
	t.Helper()
	backup := filepath.Join(t.TempDir(), "backup")
	sockets, _ := filepath.Glob(filepath.Join(dir, "*", "*.sock"))
	more, _ := filepath.Glob(filepath.Join(dir, "*.sock"))
	for _, name := range append(sockets, more...) {
		closed(t, os.Remove(name))
	}
	closed(t, os.CopyFS(backup, os.DirFS(dir)))
	return func() {
		t.Helper()
		closed(t, os.RemoveAll(dir))
		closed(t, os.Rename(backup, dir))
	}
}

func (r *rig) killBroker() {
	r.broker.kill()
	r.broker.exits(patience)
}

// halted waits until ps status says that an old store has halted the job.
func (r *rig) halted() {
	r.t.Helper()
	var said string
	await(r.t, patience, func() string { return "the job halts: " + said }, func() bool {
		p := r.command("status", r.spec.Name)
		p.exits(patience)
		said = p.output()
		return strings.Contains(said, "older than the servers' disks")
	})
	if strings.Count(said, "the checkpoint at step") != 2 || !strings.Contains(said, "ps restore "+r.spec.Name) {
		r.t.Errorf("the status lacks a number, or the way out: %s", said)
	}
}

// restoresTo waits for all servers, restores the job, and requires that it has lost no recorded checkpoint.
func (r *rig) restoresTo(checkpoint uint64) {
	r.t.Helper()
	await(r.t, patience, say("all servers are alive"), func() bool {
		a, err := authority.OpenJetStream(r.t.Context(), r.nats, authority.JetStreamOptions{})
		if err != nil {
			return false
		}
		defer a.Close() // cannot fail
		nodes, _ := admin.Nodes(r.t.Context(), a)
		return len(nodes) == r.spec.Servers
	})
	var step uint64
	out := r.command("restore", "--yes").succeeds()
	_, said, _ := strings.Cut(out, "is restored at step ")
	if _, err := fmt.Sscan(said, &step); err != nil || step < checkpoint {
		r.t.Fatalf("the checkpoint at step %d was recorded:\n%s", checkpoint, out)
	}
}

// TestOldStore puts the broker's folder back from a backup: first under running servers and workers, then with
// a restart of all processes. The job halts, loses no checkpoint, and ends as an undisturbed run does.
func TestOldStore(t *testing.T) {
	if testing.Short() {
		t.Skip("SKIPPED under -short: real processes for more than 5 s")
	}
	t.Parallel()
	r := newRig(t, endless(t))
	r.workers()
	for _, restart := range []bool{false, true} {
		r.checkpoints()
		r.killBroker()
		putBack := backUp(t, filepath.Join(r.dir, "broker"))
		r.startBroker()
		r.checkpoints()
		recorded := r.checkpoints().Checkpoint
		r.killBroker()
		if restart {
			for _, p := range r.procs {
				p.kill()
				p.exits(patience)
			}
		}
		putBack()
		r.startBroker()
		for _, name := range slices.Sorted(maps.Keys(r.procs)) {
			if restart && strings.HasPrefix(name, "ps-") {
				r.server(name)
			}
		}
		r.halted()
		r.ps(0, `"state":"halted"`, "status", r.spec.Name, "--json")
		r.ps(1, "ps restore", "resume", r.spec.Name)
		if !restart {
			r.orphaned(1)
		}
		r.restoresTo(recorded)
		if restart {
			r.workers()
		}
	}
	r.checkpoints()
	r.asUndisturbed()
}

// TestOldStoreOfThreeBrokers puts the folders of three brokers back under running servers and workers.
func TestOldStoreOfThreeBrokers(t *testing.T) {
	tier.Long(t)
	c := newTrio(t, "", false)
	r := newRigAt(t, endless(t), strings.Join(c.urls[:], ","))
	r.workers()
	r.checkpoints()
	c.kill(0, 1, 2)
	putBack := backUp(t, c.dir)
	c.start(0, 1, 2)
	r.checkpoints()
	recorded := r.checkpoints().Checkpoint
	c.kill(0, 1, 2)
	putBack()
	c.start(0, 1, 2)
	r.halted()
	r.orphaned(1)
	r.restoresTo(recorded)
	r.checkpoints()
	r.asUndisturbed()
}

// TestOldStoreOfRun: `ps up --resume` restores a run whose store is older than its checkpoints, or lost, by itself.
func TestOldStoreOfRun(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "run")
	start(t, "up", "ps", "up", "--plain", "--dir", dir, write(t, smallJob(t, "steps=20"))).succeeds()
	putBack := backUp(t, filepath.Join(dir, "broker"))
	start(t, "longer", "ps", "up", "--plain", "--resume", dir, "--set", "steps=40").succeeds()
	putBack()
	out := start(t, "resume", "ps", "up", "--plain", "--resume", dir, "--set", "steps=60").succeeds()
	if !strings.Contains(out, "restored at step 40") || !strings.Contains(out, "finished after 60 of 60 steps") {
		t.Errorf("resumed with an old store:\n%s", out)
	}
	closed(t, os.RemoveAll(filepath.Join(dir, "broker")))
	out = start(t, "resume", "ps", "up", "--plain", "--resume", dir, "--set", "steps=80").succeeds()
	if !strings.Contains(out, "restored at step 60") || !strings.Contains(out, "finished after 80 of 80 steps") {
		t.Errorf("resumed without a store:\n%s", out)
	}
}

// TestRestoreManyLargeRecords restores all jobs of a server whose records exceed the 64 MiB of one answer.
func TestRestoreManyLargeRecords(t *testing.T) {
	tier.Long(t)
	r := newRig(t, smallJob(t, "name=small", "servers=1", "shards=1"))
	wide := job.Default()
	wide.Servers, wide.Shards, wide.Data, wide.Model = 1, 1, job.Data{Name: "none"}, job.Model{Kind: "tensors"}
	for i := range 410 {
		wide.Model.Tensors = append(wide.Model.Tensors, layout.Tensor{Name: fmt.Sprint(i, ".", strings.Repeat("x", 2400)), Shape: []int{1}})
	}
	for i := range 36 {
		wide.Name = fmt.Sprint("wide", i)
		_, err := admin.Submit(t.Context(), r.auth, job.NewRecord(wide, nil))
		closed(t, err)
		await(t, patience, say("the server has the job"), func() bool { return exists(filepath.Join(r.dir, "ps-1", wide.Name, "submitted.json")) })
	}
	r.loseStore()
	r.orphaned(1)
	r.ps(0, `"small" is restored`, "restore", "small", "--yes")
	if out := r.command("restore", "--yes", "--timeout", "5m").succeeds(); strings.Count(out, "is restored") != 36 {
		t.Errorf("36 jobs were lost:\n%s", out)
	}
}
