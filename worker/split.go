package worker

import (
	"errors"
	"fmt"

	"tributary/internal/builtin/dataset"
	"tributary/job"
)

// Split writes the examples of each simulated client of a federated job to the CSV file path(client), and returns the
// schema for these files. Registered clients with these files and numbers compute the same updates as the simulation.
func Split(s *job.Spec, path func(client int) string) (*dataset.Schema, error) {
	d := &s.Data
	switch {
	case s.Kind() != job.KindFederated || s.OwnWorkers():
		return nil, errors.New("the job has no simulated clients: want a built-in model and the section federated")
	case !d.IsTable():
		return nil, fmt.Errorf("only tables can be split, and the data are %s: want a CSV, JSON or Parquet file", d.Name)
	case d.LabelNoise != 0 || d.Keep != 0 || d.Tail != 0 || d.Balance || len(d.Only) > 0 || d.Upsample != "" || len(d.Columns) > 0 || d.Target != "":
		return nil, errors.New("data: registered clients do not follow label_noise, keep, tail, balance, only, upsample, target and columns: leave them out")
	}
	whole := *s
	whole.Federated.Holdout = 0 // Each client holds out examples itself.
	t, err := NewTask(&whole)
	if err == nil {
		err = t.CheckData()
	}
	if err != nil {
		return nil, err
	}
	return t.SharedSchema(), t.WriteParts(Source(d), t.Parts, path)
}
