package doctor

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"

	"tributary/cluster/admin"
	"tributary/cmd/internal/frontend/cli"
	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/internal/core/ledger"
)

// placeholder replaces the name of a job or server in a NATS subject that is used only to test permissions.
const placeholder = "doctor"

// noJob is a name that no job can have, because the names of jobs are in lower case.
const noJob = "DOCTOR"

// checkWorker checks, for each job, that the broker lets a worker use its NATS subjects, and that the job answers.
func (c *checker) checkWorker(ctx context.Context, r *report, conn comm.Conn) {
	name, jobs := cmp.Or(c.Name, c.file.WorkerName(), cli.DefaultName("doctor")), []string{c.Job}
	if c.Job == "" && c.file != nil && len(c.file.Jobs) > 0 {
		jobs = c.file.Jobs
	}
	for _, job := range jobs {
		subjectJob := cmp.Or(job, placeholder)
		if err := cmp.Or(comm.ValidToken(subjectJob), comm.ValidToken(name)); err != nil {
			r.add(failure, "permissions", "", "the name %v; correct --job or --name", err)
		} else if err := c.file.CheckWorker(job, name); err != nil {
			r.add(failure, "permissions", "", "%v", err)
		} else if err := c.tryWorkerSubjects(conn, subjectJob, name); err != nil {
			r.add(failure, "permissions", "", "%v; --job and --name choose what is checked", err)
		} else if r.add(passed, "permissions", job, "the broker allows the subjects of worker %s", name); job != "" {
			c.checkJob(ctx, r, client.Reader{Data: conn, Control: conn, Name: name}, job)
		}
	}
}

// tryWorkerSubjects subscribes or publishes to each subject that every worker needs, and returns the first permission
// error. The published messages name the job noJob in their header, so receivers ignore them.
func (c *checker) tryWorkerSubjects(conn comm.Conn, job, name string) error {
	for _, subject := range []string{comm.WorkerSubject(job, name), comm.ParamsSubject(job), comm.DecisionsSubject(job)} {
		sub, err := conn.Subscribe(subject, func(_ string, m *wire.Message) { m.Release() })
		if err != nil {
			return err
		}
		if err := cmp.Or(sub.Unsubscribe(), c.denial(conn, subject)); err != nil {
			return err
		}
	}
	for _, x := range []struct {
		subject string
		kind    wire.Kind
	}{{comm.CoordSubject(job, name), wire.AskNews}, {comm.AliveSubject(job, name), wire.Beat}, {comm.ShardSubject(job, ledger.MaxShards, name), wire.Where}} {
		if err := cmp.Or(conn.Publish(x.subject, &wire.Header{Kind: x.kind, Job: noJob, Worker: name}, nil), c.denial(conn, x.subject)); err != nil {
			return err
		}
	}
	return nil
}

// denial flushes conn, and returns the broker's permission error for subject, or nil if the broker allowed it.
func (c *checker) denial(conn comm.Conn, subject string) error {
	nc := comm.Raw(conn)
	if err := nc.FlushTimeout(c.Timeout); err != nil {
		return err
	}
	if err := nc.LastError(); errors.Is(err, nats.ErrPermissionViolation) && strings.Contains(err.Error(), strconv.Quote(subject)) {
		return comm.Denial(err, c.file)
	}
	return nil
}

func (c *checker) checkJob(ctx context.Context, r *report, reader client.Reader, job string) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	switch rec, err := reader.Record(ctx, job); {
	case errors.Is(err, context.DeadlineExceeded):
		r.add(warning, "job", job, "no answer, so workers will wait; check the name, and that an administrator has submitted the job and its servers run")
	case errors.Is(err, wire.ErrScripted):
		r.add(passed, "job", job, "its server is a script with tributary.run_server, which answers; join it with tributary.run_client")
	case err != nil:
		r.add(failure, "job", job, "%v", err)
	default:
		r.add(passed, "job", job, "its coordinator answers and accepts this version; the job has %d steps", rec.Spec.StepCount())
	}
}

// isAdministrator reports whether the credentials allow JetStream and the servers' control requests.
func (c *checker) isAdministrator(r *report, conn comm.Conn) bool {
	const rest = "JetStream and the servers are checked only with an administrator's credentials"
	if c.file.IsWorker() {
		r.add(skipped, "cluster", "", rest)
		return false
	}
	for _, subject := range []string{"$JS.API.INFO", admin.Subject(placeholder) + ".health"} {
		if err := cmp.Or(comm.Raw(conn).Publish(subject, nil), c.denial(conn, subject)); errors.Is(err, nats.ErrPermissionViolation) {
			r.add(skipped, "cluster", "", "the broker denies %s, which servers, commands and Python need; %s", subject, rest)
			return false
		}
	}
	r.add(passed, "permissions", "", "the broker allows JetStream and the servers' control requests")
	return true
}
