package recovery

import (
	"os"
	"strings"
	"testing"
	"time"

	"tributary/cluster/admin"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/jobfile"
)

// Launchers that restored a private job by themselves could spend its budget in two stores.
func TestPrivateJobEndsAutomaticRestores(t *testing.T) {
	inRun(t, 2, func(r *run) {
		for _, m := range r.machines {
			m.monitorJobs()
		}
		r.submit()
		if time.Sleep(3 * time.Second); !r.machines[0].state().Recovers {
			r.Fatal("a public job ends them")
		}
		spec, err := jobfile.Parse([]byte(`{name: private, servers: 2, data: {name: local}, model: {kind: tensors, tensors: [{name: w, shape: [8]}]},
  chunk: 4, federated: {clients: 100, rounds: 10, fraction_train: 0.1}, privacy: {epsilon: 2, delta: 1e-4, clip: 1, noise: 5}}`))
		r.check(err)
		_, err = admin.SubmitFrom(r.Context(), r.store, job.NewRecord(spec, nil), nil)
		r.check(err)
		for _, m := range r.machines {
			r.await("the launcher to notice the job", func() bool { return !m.state().Recovers })
		}
		if r.restartAll(); r.machines[1].state().Recovers {
			r.Error("a launcher starts without noticing the job in its folder")
		}
	})
}

func TestMonitorReportsLostPartsAndSteps(t *testing.T) {
	inRun(t, 3, func(r *run) {
		r.keepFirstBackups()
		r.trains(13, 23)
		r.killAll()
		mount := r.unmount("gen-*-20.shard-0.db")
		r.restartAll()
		first := r.machines[0]
		first.monitorJobs()
		r.await("the report", func() bool { return first.state().LacksParts })
		if advice := first.monitor.Advice("fit"); first.state().Advanced || !strings.HasSuffix(advice, "local backup of step 10 on a") {
			r.Errorf("got %+v, and the advice %q", first.state(), advice)
		}
		mount()
		r.trains(20, 22)
		r.await("the report of a step", func() bool { return !first.state().LacksParts && first.state().Advanced })
	})
}

// A restore would discard steps that the servers have, or a checkpoint that they can still read.
func TestOtherWaitsAreNoLostParts(t *testing.T) {
	inRun(t, 2, func(r *run) {
		r.submit()
		r.trains(0, 13)
		waits := func(unsaved uint64) bool {
			s := watch.Status{Unsaved: unsaved, WaitingFor: &watch.Wait{Kind: watch.ForCheckpoint, Text: "no other live server has a copy"}}
			lacks, err := r.cluster().waitsForParts(r.Context(), r.rec, &s)
			r.check(err)
			return lacks
		}
		if waits(0) {
			r.Error("the text of the wait decides")
		}
		for _, path := range r.files("gen-*-10.shard-0.db") {
			r.check(os.Remove(path))
		}
		if !waits(0) || waits(3) {
			r.Errorf("without a part: %v, and with unsaved steps: %v", waits(0), waits(3))
		}
	})
}
