package e2e

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"tributary/client"
	"tributary/cluster/admin"
	"tributary/comm"
	"tributary/internal/tier"
	"tributary/job"
	"tributary/layout"
	"tributary/watch"
)

// upgradedReleases are the releases from which servers are upgraded.
var upgradedReleases = []upgradedRelease{
	{"a2be2038", true},
	{"771b73d2", true},
	{"745b15da", true},
	{"c796c0ff", true},
	{"9d5201bf", true},
	{"ab188fd1", true},
	{"7558248b", false},
	{"8176eb22", false}, // the last one that does not know uneven checkpoints
}

type upgradedRelease struct {
	commit string
	shares bool // Its servers may share an asynchronous job with today's.
}

// buildRelease builds the program ps or worker of a released commit, and returns its name for [start].
func buildRelease(t *testing.T, commit, program string) string {
	t.Helper()
	if exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run() != nil {
		t.Skipf("SKIPPED, NOT TESTED: this checkout lacks commit %s; git fetch --unshallow brings it", commit)
	}
	const script = `git -C .. archive "$0" | tar x -C "$1" &&
		CGO_ENABLED=0 go build -C "$1" -trimpath -ldflags='-s -w' -o "$2" "./cmd/$3"`
	name := program + "-" + commit
	cmd := exec.Command("sh", "-c", script, commit, t.TempDir(), filepath.Join(binDir, name), program)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("building %s: %v\n%s", commit, err, out)
	}
	return name
}

// TestSocketsOfMixedReleases runs a worker and a server of 0.7.0, which know only one socket, beside today's.
func TestSocketsOfMixedReleases(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	oldServer, oldWorker := buildRelease(t, "745b15da", "ps"), buildRelease(t, "745b15da", "worker")
	spec := smallJob(t, "model.hidden=[1024, 1024]", "chunk=131072", "workers=2", "ranks=2", "steps=10", "timeouts.worker=1m")
	r := &rig{t: t, dir: t.TempDir(), port: "0", spec: spec, procs: map[string]*proc{}}
	r.startBroker()
	r.procs["old"] = start(t, "old", oldServer, "serve", "--nats", r.url, "--name", "old", "--dir", filepath.Join(r.dir, "old"))
	r.server("new", "--lease-ttl", "1m")
	r.submit()
	old := start(t, "w1", oldWorker, "run", "--nats", r.url, "--name", "w1", "--job", spec.Name, "--direct", "tcp")
	today := r.worker("w2", "--direct", "tcp")
	today.says("sockets=8", patience)
	today.says("sockets=1", patience)
	if said := old.succeeds(); strings.Count(old.output(), "shared_memory=false") < 2 {
		t.Errorf("the old worker has not connected to both servers:\n%s", said)
	}
	same(t, r.result(r.until("the job ends", (*watch.Status).Ended)), reference(t, spec))
}

// TestRollingUpgrade replaces three servers one at a time, as a StatefulSet does. Each batch subtracts 1 from every
// parameter, so the model shows whether all its parts got every batch once.
func TestRollingUpgrade(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, release := range upgradedReleases {
		old := buildRelease(t, release.commit, "ps")
		for name, sets := range map[string][]string{
			"synchronous":  nil,
			"asynchronous": {"staleness=-1"},
			"killed":       {"staleness=-1"},
			"replicas":     {"staleness=-1", "replicas=2", "timeouts.failover=20s"},
		} {
			t.Run(release.commit+"/"+name, func(t *testing.T) { release.roll(t, old, sets, name == "killed") })
		}
	}
}

// roll upgrades from the program old. After a kill, the old coordinator meets an upgraded owner of a shard.
func (release upgradedRelease) roll(t *testing.T, old string, sets []string, kill bool) {
	spec := moving(t, append([]string{"shards=3", "workers=2", "ranks=2", "checkpoint.every=20",
		"timeouts.replace=1h", "timeouts.worker=1m"}, sets...)...)
	spec.Model = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{960}}}}
	spec.Data = job.Data{Name: "none"}
	spec.Optimizer = job.Optimizer{Rule: "sgd", Hyper: map[string]any{"lr": 1}}
	r := &rig{t: t, dir: t.TempDir(), port: "0", spec: spec, procs: map[string]*proc{}}
	r.startBroker()
	older := []string{"ps-1", "ps-2", "ps-3"}
	for _, name := range older {
		r.procs[name] = start(t, name, old, "serve", "--nats", r.url, "--name", name, "--dir", filepath.Join(r.dir, name),
			"--leave-timeout", "2m")
	}
	r.submit()
	var workers errgroup.Group
	workers.Go(func() error { return r.pushOnes(t.Context(), "fast", 50*time.Millisecond) })
	workers.Go(func() error { return r.pushOnes(t.Context(), "slow", 80*time.Millisecond) })
	r.safe()

	apart := spec.Staleness < 0 && !release.shares
	for len(older) > 0 {
		name := older[len(older)-1]
		older = older[:len(older)-1]
		if kill {
			r.procs[name].kill()
		} else {
			r.procs[name].signal(syscall.SIGTERM)
			r.procs[name].succeeds()
		}
		r.server(name, "--lease-ttl", "1m").says("is up", patience)
		if apart {
			r.until("the status names the older servers", func(s *watch.Status) bool { return slices.Equal(s.Upgrade, older) })
		}
		if s := r.safe(); apart && mixesReleases(&s, older) {
			t.Errorf("%v are older, and the shards are %+v", older, s.Shards)
		}
	}
	r.command("stop", spec.Name).succeeds()
	end := r.until("the job stops", func(s *watch.Status) bool { return s.Ended() })
	closed(t, workers.Wait())

	want := -float32(end.Checkpoint)
	if spec.Staleness < 0 {
		want -= float32(end.Checkpoint + end.CheckpointLead) // the batches of the faster rank
	}
	if got := floats(r.result(end).params); slices.Min(got) != want || slices.Max(got) != want {
		t.Errorf("the parameters are between %v and %v, want %v", slices.Min(got), slices.Max(got), want)
	}
}

// mixesReleases reports whether a job has replicas both on the older servers and on others.
func mixesReleases(s *watch.Status, older []string) bool {
	isOlder := map[bool]bool{}
	for _, n := range s.Nodes {
		if len(n.Shards)+len(n.Backups) > 0 {
			isOlder[slices.Contains(older, n.Name)] = true
		}
	}
	return len(isOlder) > 1
}

// pushOnes is a worker whose gradients are all ones. A batch takes the given time.
func (r *rig) pushOnes(ctx context.Context, name string, batch time.Duration) error {
	conn, err := comm.DialNATS(ctx, comm.Options{URL: r.url, Name: name, Wait: patience})
	if err != nil {
		return err
	}
	defer conn.Close()
	w, err := client.Join(ctx, client.Options{Conn: conn, Job: r.spec.Name, Worker: name})
	if err != nil {
		return err
	}
	defer w.Close()
	for {
		work, err := w.Pull(ctx)
		for i := 0; err == nil && i < len(work.Ranks); i++ {
			admin.Sleep(ctx, batch)
			ones := slices.Repeat([]float32{1}, len(work.Params))
			err = w.Push(ctx, client.Contribution{Rank: work.Ranks[i], Step: work.Step, Version: work.Version, Grad: ones})
		}
		switch _, rewound := errors.AsType[*client.Rewound](err); {
		case errors.Is(err, client.ErrStopped):
			return nil
		case err != nil && !rewound && !errors.Is(err, client.ErrNotMine):
			return err
		}
	}
}
