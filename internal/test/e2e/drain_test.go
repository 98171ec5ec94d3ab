package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
)

// partsOn returns the checkpoint parts in the folders of some servers, sorted and without repeats.
func (r *rig) partsOn(servers ...string) (parts []string) {
	for _, name := range servers {
		files, err := checkpoint.Find(filepath.Join(r.dir, name))
		closed(r.t, err)
		for _, f := range files {
			parts = append(parts, filepath.Base(f.Path))
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(parts)))
}

// TestDrainCopiesAllCheckpoints drains the only server of a job with more than eight checkpoints, some of them left behind.
func TestDrainCopiesAllCheckpoints(t *testing.T) {
	t.Parallel()
	r := newRig(t, moving(t, "servers=1", "shards=2", "workers=1", "checkpoint={every: 20, keep: 14}"))
	r.workers()
	await(t, patience, say("twelve checkpoints"), func() bool { return r.status().Cut.Step >= 400 && len(r.partsOn("ps-1")) >= 24 })
	r.command("stop", "moves").succeeds()
	r.procs["w1"].exits(patience)
	decided, err := admin.ReadDecided(t.Context(), r.auth, "moves", ledger.State{Keep: 14})
	closed(t, err)
	kept := decided.Sum().Cuts
	r.ps(0, "", "resume", "moves", "--from", fmt.Sprint(kept[len(kept)-3].Step))
	r.command("stop", "moves").succeeds()
	r.server("ps-2").says("is up", patience)
	await(t, patience, say("ps-2 joins"), func() bool { return strings.Count(r.command("nodes").succeeds(), "alive") >= 2 })
	r.ps(0, "can be stopped", "drain", "ps-1")
	copied := r.partsOn("ps-2")
	for _, id := range kept {
		for shard := range 2 {
			if name := fmt.Sprintf("gen-%d-%d.shard-%d.db", id.Timeline, id.Step, shard); !slices.Contains(copied, name) {
				t.Errorf("ps-2 lacks %s", name)
			}
		}
	}
}

// TestDrainAfterLostStore: a server with the checkpoints of a job that the store has forgotten is not drained.
func TestDrainAfterLostStore(t *testing.T) {
	t.Parallel()
	r := newRig(t, moving(t, "servers=1", "shards=1", "steps=20"))
	r.workers()
	r.final()
	r.broker.kill()
	r.broker.exits(patience)
	closed(t, os.RemoveAll(filepath.Join(r.dir, "broker")))
	r.startBroker()
	r.orphaned(1)
	r.server("ps-2")
	await(t, patience, say("ps-2 joins"), func() bool { return strings.Count(r.command("nodes").succeeds(), "alive") >= 2 })
	r.refuses("run ps restore moves first", "drain", "ps-1")
}

// TestStatusCountsCopies loses the servers of a finished job one after the other.
func TestStatusCountsCopies(t *testing.T) {
	t.Parallel()
	r := newRig(t, moving(t, "servers=2", "shards=2", "steps=20"))
	r.workers()
	r.until("the job finishes", func(s *watch.Status) bool { return s.State == watch.Finished })
	says := func(want string, args ...string) {
		t.Helper()
		var out string
		await(t, patience, func() string { return fmt.Sprintf("want %q in:\n%s", want, out) }, func() bool {
			out = r.command(args...).succeeds()
			return strings.Contains(out, want)
		})
	}
	says("2 of every part of that checkpoint on live servers", "status", "moves")
	mute, err := r.auth.Lease(t.Context(), "node.old", []byte("{}"), patience) // alive, but without an answer
	closed(t, err)
	says("on live servers, not counting old", "status", "moves")
	r.destroy("ps-1")
	says("cannot be counted: no answer from old", "status", "moves")
	says("1 or more", "jobs")
	closed(t, mute.Release(t.Context()))
	says("on one live server only", "status", "moves")
	says("1 (at risk)", "jobs")
	r.destroy("ps-2")
	says("on no live server", "status", "moves")
	says("0 (missing)", "jobs")
}

// TestDrainWarnsOfLostBackups drains one of the two servers of a job with backups.
func TestDrainWarnsOfLostBackups(t *testing.T) {
	t.Parallel()
	r := newSteadyRig(t, smallJob(t, "name=j", "servers=2", "shards=2", "replicas=2", "workers=1", "steps=1000000", "timeouts.failover=1m"))
	r.workers()
	r.atStep(1)
	r.ps(0, `warning: job "j": 2 of 2 shards have no backup`, "drain", "ps-2")
}
