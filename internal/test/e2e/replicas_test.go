package e2e

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"tributary/cluster/admin"
	"tributary/comm"
	"tributary/comm/direct"
	"tributary/internal/client"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/internal/server/cluster"
	"tributary/internal/test/ports"
	"tributary/internal/test/tier"
	"tributary/job"
	"tributary/job/jobfile"
)

// withBackups are the fields of a job on three servers that waits for a failed one, so that only a failover lets it
// continue. The timeouts are long enough for a busy machine.
var withBackups = []string{"servers=3", "shards=3", "replicas=2", "timeouts={worker: 60s, start: 1h, retry: 100ms, failover: 3s, replace: 0s}"}

// backedJob returns a job with backups that runs until it is stopped. Its chunks travel as separate frames of the stream.
func backedJob(t *testing.T, sets ...string) *job.Spec {
	return moving(t, slices.Concat(withBackups, []string{"model={kind: mlp, hidden: [400]}", "chunk=5120", "ranks=2", "workers=2"}, sets)...)
}

// backedJobs has one job of each way to commit a step. exact means that it must equal an undisturbed run.
var backedJobs = []struct {
	name  string
	exact bool
	spec  func(*testing.T) *job.Spec
}{
	{"streaming", true, func(t *testing.T) *job.Spec { return backedJob(t) }},
	{"lamb", true, func(t *testing.T) *job.Spec { return backedJob(t, "optimizer.rule=lamb") }},
	{"asynchronous", false, func(t *testing.T) *job.Spec { return backedJob(t, "staleness=-1") }},
	{"federated", true, func(t *testing.T) *job.Spec {
		return fedJob(t, append([]string{"federated.rounds=1000000", "checkpoint.every=5"}, withBackups...)...)
	}},
	{"fragments", false, func(t *testing.T) *job.Spec {
		s, err := jobfile.Parse([]byte("{name: llm, model: {kind: tensors, tensors: [{name: w, shape: [60000]}]}, data: {name: none}, chunk: 5120, steps: 100000000, diloco: {every: 4, fragments: 2}}"))
		closed(t, err)
		return set(t, s, withBackups...)
	}},
	// The checkpoints of the two replicas are compared after every round, so they must add the same noise.
	{"private", false, func(t *testing.T) *job.Spec {
		s, _ := privateJob(t)
		return set(t, s, append([]string{"chunk=100", "federated.rounds=100000", "privacy.epsilon=1000"}, withBackups...)...)
	}},
}

func set(t *testing.T, s *job.Spec, sets ...string) *job.Spec {
	t.Helper()
	for _, x := range sets {
		closed(t, jobfile.Set(s, x))
	}
	closed(t, s.Validate())
	return s
}

// protected waits until every shard has a backup and the job has advanced with them. It fails after any rollback.
func (r *rig) protected() watch.Status {
	r.t.Helper()
	var first watch.Status
	return r.until("every shard has a backup, and the job advances", func(s *watch.Status) bool {
		r.noRollback(s)
		if s.State != watch.Running || slices.ContainsFunc(s.Shards, func(x watch.Shard) bool { return x.Backup == "" }) {
			return false
		}
		if s.Timeline != first.Timeline {
			first = *s
		}
		return s.Step > first.Step+2
	})
}

func (r *rig) noRollback(s *watch.Status) {
	r.t.Helper()
	if s.Rollbacks > 0 || s.Ended() {
		r.t.Fatalf("the job has ended or was rolled back: %+v", s)
	}
}

// failsOver waits until the job continues without the failed server, in the timeline of before.
func (r *rig) failsOver(failed string, before watch.Status) {
	r.t.Helper()
	at := r.until("a failover from "+failed, func(s *watch.Status) bool {
		return s.Failovers > before.Failovers && !slices.ContainsFunc(s.Shards, func(x watch.Shard) bool { return x.Node == failed || x.Backup == failed })
	})
	after := r.until("the job advances", func(s *watch.Status) bool { return s.Step > max(at.Step, before.Step)+2 || s.Ended() })
	if r.noRollback(&after); after.Timeline != before.Timeline {
		r.t.Fatalf("the failover from %s has led from timeline %d to %d", failed, before.Timeline, after.Timeline)
	}
}

// survives sends a server SIGKILL or SIGSTOP and waits for the failover. It then starts or continues the server, and
// waits for the repair.
func (r *rig) survives(name string, signal syscall.Signal, restart func(name string)) watch.Status {
	r.t.Helper()
	before := r.protected()
	r.procs[name].signal(signal)
	r.failsOver(name, before)
	if signal == syscall.SIGSTOP {
		r.procs[name].signal(syscall.SIGCONT)
	} else {
		r.procs[name].exits(patience)
		restart(name)
	}
	return r.protected()
}

// newBackedRig starts a job with backups. Its workers use the given value of --direct, and so do its servers.
func newBackedRig(t *testing.T, spec *job.Spec, direct string) (r *rig, restart func(name string)) {
	r = &rig{t: t, dir: t.TempDir(), port: "0", spec: spec, procs: map[string]*proc{}}
	r.startBroker()
	restart = func(name string) { r.server(name, "--direct", direct) }
	for i := range spec.Servers {
		restart(fmt.Sprint("ps-", i+1))
	}
	r.submit()
	for i := range max(1, spec.Workers) {
		if name := fmt.Sprint("w", i+1); spec.Model.Kind != "tensors" {
			r.worker(name, "--direct", direct)
		} else if spec.DiLoCo.Every > 0 {
			r.learner(name, direct)
		}
	}
	return r, restart
}

// streamsDirectly waits until every backup receives its stream over a direct connection.
func (r *rig) streamsDirectly() {
	r.t.Helper()
	await(r.t, patience, func() string { return "a backup without a direct connection" }, func() bool {
		return r.countReplicas(func(s cluster.ShardStats) bool { return s.Backup && s.Stream.Direct && s.Stream.Inputs > 0 }) == r.spec.Shards
	})
}

// streamsAggregates waits until every primary has sent its backup an aggregate.
func (r *rig) streamsAggregates() {
	r.t.Helper()
	await(r.t, patience, func() string { return "a primary that forwards every push" }, func() bool {
		return r.countReplicas(func(s cluster.ShardStats) bool { return s.Stream != nil && s.Stream.Aggregates > 0 }) == r.spec.Shards
	})
}

// countReplicas returns the number of the job's replicas whose statistics satisfy is.
func (r *rig) countReplicas(is func(cluster.ShardStats) bool) (n int) {
	for i := range r.spec.Servers {
		var part []cluster.ShardStats
		if admin.Ask(r.t.Context(), r.nats, fmt.Sprint("ps-", i+1), "stats", []byte(r.spec.Name), &part) != nil {
			continue
		}
		for _, s := range part {
			if is(s) {
				n++
			}
		}
	}
	return n
}

// TestFailover kills one server and pauses another. The job continues each time without a rollback, and ends like an
// undisturbed run. All processes have credentials files.
func TestFailover(t *testing.T) {
	t.Parallel()
	port, address := ports.Free(t, 1)
	k := newKeyed(t, backedJob(t, "optimizer.rule=lamb"), address...)
	k.startBroker("broker", "--port", strconv.Itoa(port[0]))
	restart := func(name string) { k.server(name) }
	for i := range k.spec.Servers {
		restart(fmt.Sprint("ps-", i+1))
	}
	k.operate("submit", write(t, k.spec))
	k.site("a")
	k.site("b")
	k.attach()
	first := k.protected()
	k.streamsDirectly()
	k.streamsAggregates()
	k.survives(first.Coordinator, syscall.SIGKILL, restart)
	sameWorkers(t, first, k.survives("ps-2", syscall.SIGSTOP, restart))
	k.spec.Servers, k.spec.Replicas, k.spec.Timeouts.Failover = 1, 0, 0
	k.endsLikeUp()
}

// TestFailoverOfEveryJob gives each server of each kind of job SIGKILL and SIGSTOP in turn, over each kind of connection.
func TestFailoverOfEveryJob(t *testing.T) {
	tier.Long(t)
	for j, x := range backedJobs {
		for d, direct := range []string{"tcp", "shared", "off"} {
			t.Run(x.name+"/"+direct, func(t *testing.T) {
				if d != j%3 { // The long tier has each job and each kind of connection, but not all pairs.
					tier.Soak(t)
				}
				r, restart := newBackedRig(t, x.spec(t), direct)
				first := r.protected()
				for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
					for i := range r.spec.Servers {
						r.survives(fmt.Sprint("ps-", i+1), signal, restart)
					}
				}
				if direct != "off" {
					r.streamsDirectly()
				}
				switch r.spec.Replicas, r.spec.Timeouts.Failover = 0, 0; {
				case x.exact && r.spec.Kind() == job.KindFederated:
					r.endsLikeSimulation()
				case x.exact:
					sameWorkers(t, first, r.protected())
					r.endsUndisturbed()
				}
			})
		}
	}
}

// endsLikeSimulation stops a federated job, and compares its digest with that of ps simulate for as many rounds.
func (r *rig) endsLikeSimulation() {
	r.t.Helper()
	r.command("stop", r.spec.Name).succeeds()
	short := *r.spec
	short.Federated.Rounds = r.until("the job stops", (*watch.Status).Ended).Checkpoint
	got := digestOf(r.t, r.command("model", r.spec.Name, "-o", filepath.Join(r.dir, "model.safetensors")).succeeds())
	if want := simulated(r.t, &short); got != want {
		r.t.Errorf("digest %s after %d rounds, and ps simulate has %s", got, short.Federated.Rounds, want)
	}
}

// TestFlushedGradientsSurvive: an asynchronous worker exits after Flush, and then a primary is killed. No checkpoint
// has its gradients and nothing can compute them again, but the next worker finds them in the model.
func TestFlushedGradientsSurvive(t *testing.T) {
	t.Parallel()
	const params, pushes = 30_000, 5
	spec := set(t, vectorJob("flushed", params), append([]string{"staleness=-1", "steps=1000", "ranks=1", "chunk=5120", "checkpoint.every=0"}, withBackups...)...)
	r, _ := newBackedRig(t, spec, "shared")
	w := r.joinDirectly("w1", "shared")
	for range pushes {
		work, err := w.Pull(t.Context())
		closed(t, err)
		closed(t, w.Push(t.Context(), client.Contribution{Rank: 0, Step: work.Step, Version: work.Version, Grad: slices.Repeat([]float32{1}, params)}))
	}
	closed(t, w.Flush(t.Context()))
	closed(t, w.Close())

	before := r.until("the job answers", func(s *watch.Status) bool { return len(s.Shards) > 0 })
	victim := before.Shards[1].Node
	r.procs[victim].kill()
	r.procs[victim].exits(patience)
	r.until("the failover", func(s *watch.Status) bool { return s.Failovers > 0 })
	work, err := r.joinDirectly("w2", "shared").Pull(t.Context())
	closed(t, err)
	if lo, hi := slices.Min(work.Params), slices.Max(work.Params); work.Step != pushes || lo != -0.5*pushes || hi != lo {
		t.Errorf("step %d has parameters from %v to %v, want step %d with %v", work.Step, lo, hi, pushes, -0.5*pushes)
	}
	if s := r.until("the job answers", func(s *watch.Status) bool { return len(s.Shards) > 0 }); s.Timeline != before.Timeline || s.Checkpoint != 0 {
		t.Errorf("the job is in timeline %d with a checkpoint at step %d", s.Timeline, s.Checkpoint)
	}
}

// joinDirectly makes this test a worker of the rig's job, with the given value of --direct.
func (r *rig) joinDirectly(name, how string) *client.Worker {
	r.t.Helper()
	var conns [2]comm.Conn
	for i := range conns {
		c, err := comm.DialNATS(r.t.Context(), comm.Options{URL: r.url, Name: name, Wait: patience})
		closed(r.t, err)
		if conns[i] = c; i == 0 && how != "off" {
			conns[i] = direct.NewRouter(c, direct.Client{Name: name, TCP: how == "tcp"}, slog.New(slog.DiscardHandler))
		}
		r.t.Cleanup(func() { closed(r.t, conns[i].Close()) })
	}
	w, err := client.Join(r.t.Context(), client.Options{Conn: conns[0], Control: conns[1], Job: r.spec.Name, Worker: name})
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { w.Close() }) // The test may have closed it.
	return w
}

// learner makes this test a DiLoCo learner, whose inner steps move all parameters, until the test ends.
func (r *rig) learner(name, how string) {
	r.t.Helper()
	w, ended := r.joinDirectly(name, how), make(chan struct{})
	params := make([]float32, w.Plan().Layout.P)
	pace := time.NewTicker(5 * time.Millisecond)
	go func() {
		defer close(ended)
		defer pace.Stop()
		err := w.Learn(r.t.Context(), params, func(ledger.Streams) (uint64, float64, error) {
			<-pace.C
			for i := range params {
				params[i] += (float32(i%7) - params[i]) / 64
			}
			return 100, 1, r.t.Context().Err()
		})
		if r.t.Context().Err() == nil {
			r.t.Errorf("learner %s has ended: %v", name, err)
		}
	}()
	r.t.Cleanup(func() { <-ended })
}

// TestBackupCannotSave: the job waits for a backup that cannot write its checkpoint, names that server, and loses nothing.
func TestBackupCannotSave(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	r := newRig(t, backedJob(t, "servers=2", "shards=2", "checkpoint.every=5"))
	r.workers()
	r.until("the first checkpoint", func(s *watch.Status) bool { return s.Checkpoint > 0 })
	r.procs["w1"].signal(syscall.SIGSTOP)
	s := r.until("the job waits for w1", func(s *watch.Status) bool { return strings.Contains(fmt.Sprint(s.WaitingFor), "w1") })
	step, backup := s.Step/5*5+20, s.Shards[0].Backup
	obstacle := filepath.Join(r.dir, backup, r.spec.Name, fmt.Sprintf("gen-%d-%d.shard-0.db", s.Timeline, step)) // A file cannot replace a folder.
	closed(t, os.MkdirAll(filepath.Join(obstacle, "full"), 0o755))
	r.procs["w1"].signal(syscall.SIGCONT)
	want := fmt.Sprintf("cannot save the checkpoint at step %d: server %s:", step, backup)
	r.until("the status says "+want, func(s *watch.Status) bool {
		if s.Checkpoint >= step {
			t.Fatalf("the checkpoint at step %d is recorded without the backup's file", s.Checkpoint)
		}
		return strings.Contains(fmt.Sprint(s.WaitingFor, s.Trouble), want)
	})
	closed(t, os.RemoveAll(obstacle))
	r.until("a later checkpoint", func(s *watch.Status) bool { r.noRollback(s); return s.Checkpoint > step })
	r.spec.Replicas, r.spec.Timeouts.Failover = 0, 0
	r.endsUndisturbed()
}
