package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/internal/server/metrics"
	"tributary/internal/test/tier"
	"tributary/job"
)

// moving is a job that runs until it is stopped, on three servers.
func moving(t *testing.T, sets ...string) *job.Spec {
	return smallJob(t, append([]string{"name=moves", "steps=1000000", "optimizer.schedule={kind: constant}", "servers=3", "shards=6", "chunk=160", "checkpoint.every=50",
		"timeouts={worker: 5s, start: 1h, retry: 100ms, replace: 3s}"}, sets...)...)
}

func owners(s *watch.Status) (names []string) {
	for _, x := range s.Shards {
		names = append(names, x.Node)
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// safe waits until the job has recorded a further checkpoint, with two copies, without some servers.
func (r *rig) safe(without ...string) watch.Status {
	r.t.Helper()
	gone := func(name string) bool { return slices.Contains(without, name) }
	from := r.until("it runs", func(s *watch.Status) bool { return s.State == watch.Running })
	return r.until(fmt.Sprintf("a checkpoint with two copies, without %v", without), func(s *watch.Status) bool {
		lacks := func(x watch.Shard) bool { return len(x.Holders) < 2 || gone(x.Node) }
		return s.Checkpoint > from.Checkpoint && s.Cut.Timeline == s.Timeline && !gone(s.Coordinator) && !slices.ContainsFunc(s.Shards, lacks)
	})
}

// destroy kills a server and removes its folder.
func (r *rig) destroy(name string) {
	r.t.Helper()
	r.procs[name].kill()
	r.procs[name].exits(patience)
	delete(r.procs, name)
	closed(r.t, os.RemoveAll(filepath.Join(r.dir, name)))
}

func (r *rig) command(args ...string) *proc {
	return start(r.t, args[0], "ps", append(args, "--nats", r.url)...)
}

func (r *rig) refuses(want string, args ...string) {
	r.t.Helper()
	p := r.command(args...)
	if code, _ := p.exits(patience); code == 0 || !strings.Contains(p.output(), want) || !isOneLine(p.output()) {
		r.t.Errorf("ps %v: exit code %d, want one line with %q:\n%s", args, code, want, p.output())
	}
}

// endsUndisturbed stops the job and compares it with an undisturbed run that is as long.
func (r *rig) endsUndisturbed() {
	r.t.Helper()
	r.command("stop", r.spec.Name).succeeds()
	end := r.until("the job stops", func(s *watch.Status) bool { return s.Ended() })
	short := *r.spec
	short.Steps, short.Servers, short.Shards, short.Checkpoint.Every = end.Checkpoint, 1, 1, 0
	same(r.t, r.result(end), reference(r.t, &short))
}

// sameWorkers fails unless the workers are the same processes, with the same ranks.
func sameWorkers(t *testing.T, before, after watch.Status) {
	t.Helper()
	if !slices.EqualFunc(before.Workers, after.Workers, func(a, b watch.Worker) bool { return a.Incarnation == b.Incarnation && slices.Equal(a.Ranks, b.Ranks) }) {
		t.Errorf("workers before: %+v\nand after: %+v", before.Workers, after.Workers)
	}
}

// TestLostServers kills the coordinator's server for good, with its folder, five times in a row, then those
// of the first that are left. New ones join. There are three brokers.
func TestLostServers(t *testing.T) {
	t.Parallel()
	r := newRigAt(t, moving(t), newTrio(t, "", false).urls[0])
	r.workers()
	first := r.safe()
	await(t, patience, say("the events are not stored after the checkpoint"), func() bool {
		_, err := r.auth.Get(t.Context(), admin.HistoryKey(r.spec.Name))
		return err == nil
	})
	s := first
	for i := 0; ; i++ {
		victim := s.Coordinator
		if i >= 5 {
			if victim = owners(&s)[0]; !slices.Contains(owners(&first), victim) {
				break
			}
		}
		r.destroy(victim)
		r.server(fmt.Sprintf("ps-new-%d", i))
		s = r.safe(victim)
	}
	sameWorkers(t, first, s)
	news, err := admin.HistoryOf(t.Context(), r.nats, r.rec, watch.Mark{})
	for _, want := range []string{"workers serve", "is replaced: back to the checkpoint", "the coordinator moved from", "to ps-new-"} {
		if !slices.ContainsFunc(news.Events, func(e watch.Event) bool { return strings.Contains(e.Text, want) }) {
			t.Errorf("no event says %q: %v, %v", want, news.Events, err)
		}
	}
	r.endsUndisturbed()
	for _, name := range owners(&s) {
		await(t, patience, say(name+" lacks decisions"), func() bool {
			rec, err := metrics.ReadRecord(filepath.Join(r.dir, name, r.spec.Name), ledger.State{})
			return err == nil && rec.Sum().AtStop()
		})
	}
}

// TestLostFiles starts a server again without its folder, and another with a flipped bit in every file.
// They fetch the copies: no checkpoint is given up.
func TestLostFiles(t *testing.T) {
	t.Parallel()
	r := newRig(t, moving(t, "timeouts.replace=0s"))
	r.workers()
	r.safe()
	r.destroy("ps-1")
	r.server("ps-1")
	r.until("it is back", func(s *watch.Status) bool { return s.Timeline > 1 })
	s := r.safe()
	r.procs["ps-2"].kill()
	r.procs["ps-2"].exits(patience)
	files, err := checkpoint.Find(filepath.Join(r.dir, "ps-2"))
	closed(t, err)
	for _, f := range files {
		flip(t, f.Path, rand.New(rand.NewPCG(1, 0)))
	}
	r.server("ps-2")
	r.until("it is back", func(now *watch.Status) bool { return now.Timeline > s.Timeline })
	r.safe()
	if left := r.ledger().Left; len(left) > 0 {
		t.Errorf("it gave up %v", left)
	}
	r.endsUndisturbed()
}

// TestMoves: servers join, are drained and are ended, and the job gets other shards. It keeps its workers
// and makes no step twice.
func TestMoves(t *testing.T) {
	t.Parallel()
	r := newSteadyRig(t, moving(t, "servers=0", "timeouts.replace=30s", "timeouts.worker=1m"))
	r.workers()
	first := r.atStep(5)
	r.refuses(`no server "ps-9" is alive: there is ps-1`, "drain", "ps-9")
	r.refuses("no other server could take the jobs of ps-1", "drain", "ps-1")
	r.refuses("the model has 8 chunks: want 1 to 8 shards", "resume", "moves", "--shards", "9")
	r.server("ps-2")
	r.server("ps-3")
	await(t, patience, say("the new servers get no shards"), func() bool {
		return strings.Contains(r.command("rebalance", "moves").succeeds(), "6 shards, 2 on ps-1, 2 on ps-2, 2 on ps-3")
	})
	r.safe()
	r.command("drain", "ps-1").succeeds()
	await(t, patience, say("ps nodes does not show it"), func() bool { return strings.Contains(r.command("nodes").succeeds(), "alive, leaving") })
	r.destroy("ps-1")
	r.safe("ps-1")
	if out := r.command("resume", "moves", "--shards", "5").succeeds(); !strings.Contains(out, "has 5 shards") {
		t.Error(out)
	}
	r.safe()
	for _, name := range []string{"ps-2", "ps-3"} { // the last one has nowhere to go
		r.procs[name].signal(syscall.SIGTERM)
		if out := r.procs[name].succeeds(); strings.Contains(out, "leaves although") {
			t.Error(out)
		}
	}
	r.server("ps-3")
	r.server("ps-4")
	s := r.safe()
	if sameWorkers(t, first, s); s.Rollbacks > 0 || s.ShardMoves == 0 {
		t.Errorf("%d rollbacks, %d moves", s.Rollbacks, s.ShardMoves)
	}
	if out := r.command("status", "moves", "--verbose").succeeds(); !strings.Contains(out, "checkpoint on ps-3 and ps-4") {
		t.Error(out)
	}
	r.command("stop", "moves").succeeds()
	for i := range r.spec.Workers {
		r.procs[fmt.Sprintf("w%d", i+1)].exits(patience)
	}
	r.command("resume", "moves", "--shards", "2").succeeds()
	r.workers()
	r.safe()
	r.endsUndisturbed()
}

// TestGiveUpServer: a job that waits for ever for a lost server cannot stop, and is told to replace it. So is
// a finished one.
func TestGiveUpServer(t *testing.T) {
	tier.Long(t)
	r := newRig(t, moving(t, "timeouts.replace=0s"))
	r.workers()
	first := r.safe()
	r.refuses("must be stopped before it can change", "resume", "moves", "--set", "timeouts.replace=2s")
	r.destroy(first.Coordinator)
	r.until("it waits", func(s *watch.Status) bool { return s.WaitingFor != nil && s.WaitingFor.Kind == watch.ForServer })
	r.ps(0, "gone for good: ps resume moves --set timeouts.replace=", "status", "moves")
	r.ps(0, "has timeouts.replace 2s", "resume", "moves", "--set", "timeouts.replace=2s")
	sameWorkers(t, first, r.safe(first.Coordinator))
	r.endsUndisturbed()

	r = newRig(t, moving(t, "timeouts.replace=0s", "steps=20"))
	r.workers()
	want := r.final()
	r.destroy(r.status().Coordinator)
	r.ps(0, "has timeouts.replace 2s", "resume", "moves", "--set", "timeouts.replace=2s")
	same(t, r.final(), want)
}

// TestFinishedKeepsCopies: all servers of a finished job are lost and replaced in turn, while nobody asks for it.
func TestFinishedKeepsCopies(t *testing.T) {
	tier.Long(t)
	r := newRig(t, moving(t, "steps=20", "servers=2", "shards=2"))
	r.workers()
	want := r.final()
	for _, name := range []string{"ps-1", "ps-2"} {
		r.procs[name].kill()
		r.procs[name].exits(patience)
	}
	r.server("ps-2") // the job is at rest there
	r.procs["ps-2"].says("is up", patience)
	for i, lost := range []string{"ps-1", "ps-2"} {
		r.destroy(lost)
		name := fmt.Sprint("ps-new-", i)
		r.server(name)
		await(t, patience, say(name+" takes no copies"), func() bool {
			files, _ := checkpoint.Find(filepath.Join(r.dir, name))
			return len(files) == 2
		})
	}
	same(t, r.final(), want)
}

// TestFinishedOutlives: the model of a finished job can be read after one of its servers was drained, and
// its coordinator's was lost.
func TestFinishedOutlives(t *testing.T) {
	t.Parallel()
	r := newRig(t, moving(t, "steps=20"))
	r.workers()
	want := r.final()
	drained := r.status().Coordinator
	r.command("drain", drained).succeeds()
	r.destroy(drained)
	lost := r.until("another one coordinates", func(s *watch.Status) bool { return s.Ended() }).Coordinator
	r.destroy(lost)
	// The model can be read from the copies at once. The test also reads the owners' folders, so it waits for new owners.
	r.command("model", r.spec.Name, "--no-eval", "-o", filepath.Join(t.TempDir(), "model.safetensors")).succeeds()
	r.until("the last server owns all shards", func(s *watch.Status) bool {
		return s.Ended() && !slices.Contains(admin.WhereIs(t.Context(), r.nats, r.rec).Owners, lost)
	})
	same(t, r.final(), want)
}
