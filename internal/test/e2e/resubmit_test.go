package e2e

import (
	"context"
	"errors"
	"syscall"
	"testing"

	"tributary/cluster/admin"
	"tributary/internal/client"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/plan"
)

// resubmit deletes the rig's job and submits s under its name.
func (r *rig) resubmit(s *job.Spec) {
	r.t.Helper()
	r.command("delete", s.Name, "--yes", "--force").succeeds()
	r.command("submit", write(r.t, s)).succeeds()
	rec, err := admin.Job(r.t.Context(), r.auth, s.Name)
	if err != nil {
		r.t.Fatal(err)
	}
	if rec.SubmissionID() == r.rec.SubmissionID() {
		r.t.Fatalf("both submissions have the ID %v", rec.SubmissionID())
	}
	r.spec, r.rec = s, rec
}

// A worker is paused while its job is replaced by one with another seed. It loads the new record and trains the new
// job to the same bits as an undisturbed run.
func TestWorkerOfDeletedJobLoadsTheNewOne(t *testing.T) {
	t.Parallel()
	one := []string{"servers=1", "shards=1", "workers=1", "ranks=2"}
	r := newRig(t, smallJob(t, append(one, "seed=7", "steps=10000000")...))
	old := r.worker("w1")
	r.atStep(3)
	old.signal(syscall.SIGSTOP)
	r.resubmit(smallJob(t, append(one, "seed=1")...))
	old.signal(syscall.SIGCONT)
	old.says("deleted and submitted again", patience)
	same(t, r.final(), reference(t, r.spec))
	old.succeeds()
	r.end()
}

// A job is replaced by an equal one while a worker of the application's own and a follower still run. Both get an
// error, and the worker holds no rank that a new worker needs.
func TestClientsOfDeletedJobAreRefused(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	s := smallJob(t, "servers=1", "shards=1", "workers=1", "ranks=2", "steps=20")
	deleted, err := plan.Compile(l.submit(t, s))
	if err != nil {
		t.Fatal(err)
	}
	old, err := client.Join(ctx, client.Options{Conn: l.conn(t, "old"), Job: s.Name, Worker: "old"})
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	if _, err := old.Pull(ctx); err != nil {
		t.Fatal(err)
	}
	deletion, err := admin.PlanDeletion(ctx, l.auth, s.Name, true)
	if err == nil {
		err = deletion.Do(ctx, l.auth, func() {})
	}
	if err != nil {
		t.Fatal(err)
	}
	s.Name, l.jobs = "small", 0 // the lab gives it the same name again
	l.run(t, s, 0)
	conn := l.conn(t, "reader")
	if _, err := client.Fetch(ctx, conn, conn, deleted); !errors.Is(err, client.ErrResubmitted) {
		t.Errorf("a reader of the deleted job got %v", err)
	}
	await(t, patience, say("the worker of the deleted job does not end"), func() bool {
		_, err := old.Pull(ctx)
		return errors.Is(err, client.ErrResubmitted)
	})
}

// With eval.every: 0 one worker evaluates the final model.
func TestClusterEvaluatesTheLastStep(t *testing.T) {
	t.Parallel()
	for name, s := range map[string]*job.Spec{
		"synchronous":  smallJob(t, "servers=1", "workers=2", "steps=7"),
		"asynchronous": smallJob(t, "servers=1", "workers=1", "steps=7", "staleness=-1"),
		"federated":    fedJob(t, "servers=1", "eval.every=0", "federated.rounds=3", "federated.fraction_train=0.25"),
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, s)
			r.workers()
			r.until("the final model is evaluated", func(s *watch.Status) bool { return s.State == watch.Finished && len(s.Measures) > 0 })
			r.end()
		})
	}
}
