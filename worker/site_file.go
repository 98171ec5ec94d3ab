package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"

	"tributary/fedopt"
	"tributary/internal/builtin/dataset"
	"tributary/job"
	"tributary/job/plan"
	"tributary/measure"
)

// ErrLocalData is returned where the data of a job with registered clients would be needed, which only the clients have.
var ErrLocalData = errors.New("data.name is local, so only the job's clients have its data: run it with tributary submit, or simulate it with a data file in place of local")

// schemaTask returns the task of a job with registered clients. It has the model that the schema implies, and no examples.
func schemaTask(s *job.Spec, schemaJSON []byte) (*Task, error) {
	schema, err := dataset.DecodeSchema(schemaJSON)
	if err == nil && schema.Format != "csv" && schema.Format != "libsvm" {
		err = fmt.Errorf("it describes %s, and clients read tables or libsvm files", schema.Format)
	}
	if err != nil {
		return nil, fmt.Errorf("data.schema: %s: %w: write it with tributary data sample.csv -o schema.json", s.Data.Schema, err)
	}
	if scalesByRange(s) {
		schema = schema.ByRange()
	}
	set, err := schema.NoExamples()
	if err != nil {
		return nil, err
	}
	return TaskOn(s, set)
}

// submittedTask is like [NewTask], but for a job with registered clients it reads only the schema.
func submittedTask(s *job.Spec) (*Task, error) {
	if !s.HasRegisteredClients() || s.OwnWorkers() {
		return NewTask(s)
	}
	schema, err := dataset.ReadSchemaFile(s.Data.Schema)
	if err != nil {
		return nil, fmt.Errorf("data.schema: %w", err)
	}
	return schemaTask(s, schema)
}

// fileSite is the [Site] of a built-in model that trains on the rows of one file. It computes the same updates as a
// simulated client with the same number and examples.
type fileSite struct {
	task    *Task
	log     *slog.Logger
	clients *Clients // clients is nil until the client's number is known.
}

// OpenFile returns a function for [SiteOptions.Open] that trains the job's built-in model on the file at path. The job's
// schema defines the columns. Cells and rows that cannot be used as they stand are reported to log.
func OpenFile(path string, log *slog.Logger) func(*job.Record, *plan.Worker) (Site, error) {
	return OpenFileWith(path, dataset.SiteOptions{}, log)
}

// OpenFileWith is like [OpenFile], with the site's settings for its file. The job decides about missing cells.
func OpenFileWith(path string, o dataset.SiteOptions, log *slog.Logger) func(*job.Record, *plan.Worker) (Site, error) {
	log = cmp.Or(log, slog.New(slog.DiscardHandler))
	return func(rec *job.Record, p *plan.Worker) (Site, error) {
		if rec.Data == nil {
			return nil, errors.New("its clients run their own code: start the program that calls tributary.run_client")
		}
		task, err := schemaTask(rec.Spec, rec.Data.Schema)
		if err == nil {
			err = task.matches(rec, p.Layout)
		}
		if err != nil {
			return nil, err
		}
		var notes []string
		o.Missing = rec.Spec.Data.Missing
		if task.Train, notes, err = task.Schema.ReadExamples(path, o); err != nil {
			return nil, err
		}
		log.Info(task.DataSummary(), "file", path, "rows", task.Train.N)
		for _, note := range append(notes, task.Warnings()...) {
			log.Warn(note, "file", path)
		}
		return &fileSite{task: task, log: log.With("file", path)}, nil
	}
}

// become assigns all examples to the given client, and holds some of them out.
func (s *fileSite) become(client int) (err error) {
	if s.clients != nil {
		return nil
	}
	t := s.task
	t.Parts = make([][]int, client+1)
	for example := range t.Train.N {
		t.Parts[client] = append(t.Parts[client], example)
	}
	t.holdOut(t.Spec.Federated.Holdout)
	if t.Held != nil && len(t.Held[client]) == 0 {
		s.log.Warn(fmt.Sprintf("federated.holdout is %v, and holds out none of this site's %d rows, so evaluations "+
			"leave this site out: it needs more rows, or a job with a larger share", t.Spec.Federated.Holdout, t.Train.N))
	}
	if s.clients, err = t.NewClients(); err == nil && s.clients.lossAdapter != nil {
		err = t.canDraw(s.clients.lossAdapter.loss, t.Parts[client:])
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrSiteUnusable, err)
	}
	return nil
}

// Fit implements [Site].
func (s *fileSite) Fit(_ context.Context, call SiteCall, r *fedopt.Round[float32]) (measure.Answer, error) {
	if err := s.become(call.Client); err != nil {
		return measure.Answer{}, err
	}
	s.clients.Train(call.Client, call.Round, r)
	return measure.Answer{Examples: float64(len(s.task.Parts[call.Client])), Loss: r.Loss}, s.clients.Err()
}

// Evaluate implements [Site]. It reports the loss, and the accuracy or the residuals.
func (s *fileSite) Evaluate(_ context.Context, call SiteCall, params []float32) (measure.Answer, error) {
	if err := s.become(call.Client); err != nil {
		return measure.Answer{}, err
	}
	return s.clients.EvalClient(params, call.Client).Answer(), nil
}
