package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/internal/test/tier"
)

// ledger is what the job's decisions amount to, read where they are kept.
func (r *rig) ledger() *ledger.State {
	r.t.Helper()
	s, err := admin.ReadDecided(r.t.Context(), r.auth, r.spec.Name, ledger.State{Keep: r.spec.Checkpoint.Keep})
	if err != nil {
		r.t.Fatal(err)
	}
	return s.Sum()
}

// TestDamagedCuts kills the only server, flips a bit in a file of every cut but
// the oldest that is kept, and starts it again, several times: it names file and
// section, resumes from the oldest, and ends as an undisturbed run does.
func TestDamagedCuts(t *testing.T) {
	t.Parallel()
	spec := smallJob(t, "name=damaged", "steps=1000000", "optimizer.schedule={kind: constant}", "servers=1", "checkpoint={every: 3, keep: 2}")
	r := newRig(t, spec)
	r.workers()
	dir, rng := filepath.Join(r.dir, "ps-1"), rand.New(rand.NewPCG(1, 0))
	timeline := uint64(0)
	for range 3 {
		began := r.until("a new timeline", func(s *watch.Status) bool { return s.State == "running" && s.Timeline > timeline })
		timeline = r.until("some checkpoints", func(s *watch.Status) bool { return s.Checkpoint > began.Checkpoint+6 }).Timeline
		r.procs["ps-1"].kill()
		r.procs["ps-1"].exits(patience)
		files, err := checkpoint.Find(dir)
		if err != nil || len(files) == 0 {
			t.Fatalf("%d files of cuts: %v", len(files), err)
		}
		oldest := r.ledger().Cuts[0]
		last, damaged := oldest, []string{}
		for _, f := range files {
			if f.Cut == oldest || f.Cut == last || f.Left {
				continue
			}
			last = f.Cut
			flip(t, f.Path, rng)
			damaged = append(damaged, f.Path)
		}
		p := start(t, "verify", "ps", "checkpoint", "verify", "--dir", dir)
		if code, _ := p.exits(patience); code != 1 {
			t.Errorf("exit code %d, want 1:\n%s", code, p.output())
		}
		for _, name := range damaged {
			if !strings.Contains(p.output(), name+": damaged snapshot: ") {
				t.Errorf("the damage of %s is not reported:\n%s", name, p.output())
			}
		}
		r.server("ps-1").says("checkpoint not loaded", patience)
	}
	r.until("it goes on", func(s *watch.Status) bool {
		return s.State == "running" && s.Timeline > timeline && s.Step > s.Checkpoint
	})
	start(t, "stop", "ps", "stop", spec.Name, "--nats", r.url).succeeds()
	end := r.until("the job stops", func(s *watch.Status) bool { return s.Ended() })
	got := r.result(end)
	r.end()
	short := *spec
	short.Steps = end.Checkpoint
	same(t, got, reference(t, &short))
}

// TestAwayFolder starts a server again without its job's folder, of which no other has a copy: the job waits and
// says why, nobody's checkpoints go, and once the folder is back the job goes on.
// Then it is taken back by hand, and forward again.
func TestAwayFolder(t *testing.T) {
	t.Parallel()
	spec := smallJob(t, "name=away", "steps=1000000", "optimizer.schedule={kind: constant, warmup: 0}", "servers=1", "workers=2", "checkpoint={every: 5, keep: 2}")
	r := newRig(t, spec)
	r.workers()
	r.until("a checkpoint", func(s *watch.Status) bool { return s.Checkpoint >= 10 })
	victim := r.rec.Owners[0]
	r.procs[victim].kill()
	r.procs[victim].exits(patience)
	dir, before := filepath.Join(r.dir, victim, spec.Name), r.ledger()
	if err := os.Rename(dir, dir+".away"); err != nil {
		t.Fatal(err)
	}
	r.server(victim)
	const want = "cannot be read now: "
	r.until("it waits for the folder", func(s *watch.Status) bool { return strings.Contains(s.WaitingFor.String(), want) })
	if out := start(t, "status", "ps", "status", spec.Name, "--nats", r.url).succeeds(); !strings.Contains(out, want+dir+" is not the folder that shard ") {
		t.Errorf("the status does not say what it waits for:\n%s", out)
	}
	if now := r.ledger(); now.Newest() != before.Newest() || len(now.Left) > 0 {
		t.Errorf("the job gave up %v for %v", before.Newest(), now.Newest())
	}
	if err := os.RemoveAll(dir); err != nil { // the coordinator may have made it anew, for its metrics
		t.Fatal(err)
	}
	if err := os.Rename(dir+".away", dir); err != nil {
		t.Fatal(err)
	}
	r.until("it goes on", func(s *watch.Status) bool { return s.State == "running" && s.Checkpoint > before.Newest().Step })

	stop := func() *watch.Status {
		start(t, "stop", "ps", "stop", spec.Name, "--nats", r.url).succeeds()
		s := r.until("the job stops", func(s *watch.Status) bool { return s.Ended() })
		return &s
	}
	end, led := stop(), r.ledger()
	resume := func(from uint64) {
		start(t, "resume", "ps", "resume", spec.Name, "--from", fmt.Sprint(from), "--nats", r.url).succeeds()
		r.until("it begins there", func(s *watch.Status) bool { return s.State == "running" && s.Cut.Step == from })
	}
	resume(led.Cuts[0].Step)
	if out := start(t, "list", "ps", "checkpoint", "list", "--dir", r.dir).succeeds(); strings.Count(out, "left behind") != 1 {
		t.Errorf("one checkpoint was left behind:\n%s", out)
	}
	resume(end.Checkpoint)
	r.worker("again").says("", patience)
	r.until("it goes on again", func(s *watch.Status) bool { return s.Checkpoint > end.Checkpoint })
	end = stop()
	got := r.result(*end)
	r.end()
	short := *spec
	short.Steps = end.Checkpoint
	same(t, got, reference(t, &short))
}

// TestKilledSaving kills a server that takes a checkpoint at every step, mostly
// while it writes one: nothing under a checkpoint's name is damaged, what was not
// finished goes at the next start, and the job ends as if nothing had happened.
func TestKilledSaving(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	kills := 12
	if tier.IsSoak() {
		kills = 200
	}
	spec := smallJob(t, "name=saving", "steps=1000000", "optimizer.schedule={kind: constant, warmup: 0}", "servers=1", "workers=2", "checkpoint={every: 1, keep: 2}")
	r := newRig(t, spec)
	r.workers()
	dir, unfinished := filepath.Join(r.dir, "ps-1"), 0
	temporary := func() []string {
		left, err := filepath.Glob(filepath.Join(dir, spec.Name, ".gen-*"))
		if err != nil {
			t.Fatal(err)
		}
		return left
	}
	var at watch.Status
	for i := range kills {
		at = r.until("it saves again", func(s *watch.Status) bool { return s.State == "running" && s.Checkpoint > at.Checkpoint })
		for end := time.Now().Add(patience); i%4 > 0 && len(temporary()) == 0 && time.Now().Before(end); { // a write is short: no pause
		}
		r.procs["ps-1"].kill()
		r.procs["ps-1"].exits(patience)
		left := temporary()
		unfinished += min(1, len(left))
		files, err := checkpoint.Find(dir)
		if err != nil || len(files) < 4 { // one for each shard
			t.Fatalf("%d files of cuts: %v", len(files), err)
		}
		for _, f := range files {
			if err := f.Verify(); err != nil {
				t.Errorf("kill %d: %v", i+1, err)
			}
		}
		r.server("ps-1")
		r.until("it goes on", func(s *watch.Status) bool { return s.State == "running" && s.Timeline > at.Timeline })
		for _, name := range left {
			if _, err := os.Stat(name); err == nil {
				t.Errorf("kill %d: %s is still there", i+1, name)
			}
		}
	}
	t.Logf("%d of %d kills left a checkpoint unfinished", unfinished, kills)
	if unfinished == 0 {
		t.Error("no kill met a checkpoint being written")
	}
	start(t, "stop", "ps", "stop", spec.Name, "--nats", r.url).succeeds()
	end := r.until("the job stops", func(s *watch.Status) bool { return s.Ended() })
	got := r.result(end)
	r.end()
	short := *spec
	short.Steps = end.Checkpoint
	same(t, got, reference(t, &short))
}

func flip(t *testing.T, path string, rng *rand.Rand) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b[rng.IntN(len(b))] ^= 1 << rng.IntN(8)
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
}
