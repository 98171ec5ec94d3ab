package follow

import (
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/builtin/dataset"
	"tributary/internal/core/watch"
	"tributary/job"
)

// siteWarnings returns the warnings on the final measures of a job whose sites train on their files. Other jobs get
// theirs when their model is evaluated.
func siteWarnings(rec *job.Record, final *watch.Status) (all []string) {
	if !rec.Spec.HasRegisteredClients() || rec.Data == nil {
		return nil
	}
	if text := rundir.FitWarning(final.Measured()); text != "" {
		all = append(all, text+": "+rundir.FitAdvice)
	}
	if schema, err := dataset.DecodeSchema(rec.Data.Schema); err == nil && schema.LabelDoubt() != "" {
		all = append(all, schema.LabelDoubt())
	}
	return all
}
