package federation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"

	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/bridge/training"
	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/plan"
	"tributary/worker"
)

// siteFiles names a site's key file and its copy of the roster.
type siteFiles struct {
	Key    string `json:"key"`
	Roster string `json:"roster"`
}

type clientRequest struct {
	Name      string     `json:"name"`       // of the job
	Worker    string     `json:"worker"`     // the client's name
	Client    *int       `json:"client"`     // the client ID that the parent asks for, if any
	Replace   bool       `json:"replace"`    // takes over from a process with the same name
	SiteKeys  *siteFiles `json:"site_keys"`  // for a secure sum
	StateDir  string     `json:"state_dir"`  // the folder for the client's states
	ResetLost bool       `json:"reset_lost"` // The client starts with an empty state if it has lost its own.
	Corrects  bool       `json:"corrects"`   // The parent can apply a [correction] to its client.
}

// runClient joins a federated job as one client, whose code runs in the parent, and writes the final parameters to
// shared memory. It gets the job's record from the coordinator, and never opens the coordination store.
func (p *parent) runClient(ctx context.Context, q *clientRequest) (r attach.None, err error) {
	if p.Name, err = p.clientName(q); err != nil {
		return r, attach.ErrUsage.Wrap(err)
	}
	var keys *client.SiteKeys
	if files := q.SiteKeys; files != nil {
		if keys, err = client.ReadSiteKeys(files.Key, files.Roster); err != nil {
			return r, attach.ErrUsage.Wrap(err)
		}
	}
	site := &correctedSite{parent: p}
	defer func() { err = errors.Join(err, site.close()) }()
	res, err := worker.RunSite(ctx, worker.SiteOptions{
		Options: worker.Options{Data: p.Data, Control: p.Control, Job: q.Name, Name: p.Name, Replace: q.Replace,
			Logger: slog.New(withoutCallFailures{p.Logger.Handler()}), OnWait: p.Conn.Waiting, JobExists: true, JoinTimeout: p.Patience},
		Client: q.Client, Final: true, Keys: keys,
		StepTimeout: p.StepTimeout, OnStall: p.Monitor.OnStall,
		Open: func(rec *job.Record, terms *plan.Worker) (worker.Site, error) {
			if q.StateDir != "" {
				p.states = newSiteStates(q, uint64(rec.SubmissionID()), p.Name)
			}
			if err := p.checkJob(ctx, rec); err != nil {
				return nil, err
			}
			if err := checkCorrects(rec.Spec, q.Corrects); err != nil {
				return nil, err
			}
			return site.open(terms.Layout.P)
		},
	})
	if errors.Is(err, wire.ErrScripted) && p.spec == nil { // A site that has had a submitted job joins no other.
		return r, p.joinScript(ctx, q)
	}
	if err = cmp.Or(ctx.Err(), err); err != nil {
		return r, err
	}
	if res.Params == nil { // The job ended while this client was joining.
		if res.Params, err = p.finalParams(ctx, q.Name); err != nil {
			return r, err
		}
	}
	p.Monitor.NoteEnded()
	if err := p.writeParams(res.Params); err != nil {
		return r, err
	}
	if res.Ended == watch.Stopped && res.BudgetSpent {
		p.Conn.Warn(fmt.Sprintf("job %q has ended before its last round, because its privacy budget is spent", q.Name))
	} else if res.Ended == watch.Stopped {
		return r, fmt.Errorf("%w before its last round; after tributary resume %s, start this client again", client.ErrStopped, q.Name)
	}
	return r, nil
}

// clientName returns the name under which the parent registers as a client, or an error if the credentials forbid it.
func (p *parent) clientName(q *clientRequest) (string, error) {
	name, file := q.Worker, p.WorkerFile
	if file != nil {
		name = cmp.Or(name, file.Name)
	}
	if name == "" {
		return "", errors.New(`a client is known by its name, also after a restart: pass one, such as name="clinic-a"`)
	}
	if err := comm.ValidToken(name); err != nil {
		return "", fmt.Errorf("name: %w", err)
	}
	if file != nil {
		return name, file.Check(q.Name, name)
	}
	return name, nil
}

// checkJob checks that the job's clients run their own code, and has the parent compare its model with the job's.
func (p *parent) checkJob(ctx context.Context, rec *job.Record) error {
	if !rec.Spec.CallsClients() {
		return attach.ErrUsage.Errorf("its clients do not run their own code: join it with worker run, or create a job with tributary.submit")
	}
	if err := training.CheckNodes(rec.Spec, p.nodes); err != nil {
		return err
	}
	p.spec = rec.Spec
	p.submission = uint64(rec.SubmissionID())
	p.NoteJoined(rec)
	asked, err := correctionOf(rec.Spec)
	if err != nil {
		return err
	}
	_, err = p.call(ctx, call{Method: "check", Tensors: rec.Tensors, FrozenDigests: rec.FrozenDigests,
		SecureSum: rec.Spec.HasSecureSum(), Correction: asked, Script: p.script}, nil)
	return err
}

// finalParams reads the parameters of a job that has ended, without joining it.
func (p *parent) finalParams(ctx context.Context, name string) ([]float32, error) {
	asking, cancel := context.WithTimeout(ctx, p.Patience)
	defer cancel()
	rec, err := p.Reader().Record(asking, name)
	if err != nil {
		return nil, err
	}
	pipe, err := plan.Compile(rec)
	if err == nil {
		err = p.checkJob(ctx, rec)
	}
	if err != nil {
		return nil, fmt.Errorf("job %q: %w", name, err)
	}
	ctx, cancel = context.WithTimeout(ctx, p.DownloadTime(pipe.Layout.P))
	defer cancel()
	end, err := p.Reader().Fetch(ctx, pipe)
	if err != nil {
		return nil, err
	}
	return end.Params, nil
}

// withoutCallFailures is a log handler that drops records about [errCallFailed], which the parent has already logged.
type withoutCallFailures struct{ slog.Handler }

// Handle implements [slog.Handler].
func (h withoutCallFailures) Handle(ctx context.Context, r slog.Record) error {
	logged := false
	r.Attrs(func(a slog.Attr) bool {
		err, _ := a.Value.Any().(error)
		logged = errors.Is(err, errCallFailed)
		return !logged
	})
	if logged {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}
