package rundir

import (
	"path/filepath"
	"time"

	"tributary/checkpoint"
	"tributary/internal/core/watch"
	"tributary/internal/sim/federated"
	"tributary/job"
	"tributary/layout"
	"tributary/measure"
)

// ResumeScript says how a run of tributary.simulate or tributary.run_server continues.
const ResumeScript = "To resume, run its script with this folder as dir=, and with resume=True."

// Simulation is the result of a simulated run that has finished or was stopped.
type Simulation struct {
	Record   *job.Record
	Layout   *layout.Layout
	Params   []float32
	Last     *watch.Round // the last complete round
	Measures []measure.Value
	Baseline *Baseline
	Took     time.Duration
	Ended    bool // true if the run is complete, even if a user's hook ended it before its last round
	// Interrupted is true if the run has to resume, even if only the evaluation of its last round is missing.
	Interrupted bool
}

// SaveSimulation writes the model and the summary of a simulated run into dir, and returns the summary. If the run of a
// built-in model has finished, it deletes the files that are only needed to resume.
func SaveSimulation(dir string, r Simulation) (Summary, error) {
	if err := SaveModelWithPrivacy(filepath.Join(dir, ModelFile), r.Layout, r.Params, r.Record, r.Last.Privacy); err != nil {
		return Summary{}, err
	}
	spec := r.Record.Spec
	s := Summary{
		Job: spec.Name, State: watch.Finished, Step: r.Last.Round, Steps: spec.StepCount(),
		Timeline: 1, Numerics: spec.Numerics(), Digest: checkpoint.Digest(r.Params), Measures: r.Measures, Baseline: r.Baseline,
		Seconds: r.Took.Seconds(), Parameters: r.Layout.P, Seed: spec.Seed, Privacy: r.Last.Privacy,
	}
	if s.Step < s.Steps && !r.Ended || r.Interrupted {
		s.State = watch.Stopped
	}
	s.Extensible = s.State == watch.Finished && spec.CallsClients()
	if err := SaveJSON(filepath.Join(dir, SummaryFile), s); err != nil || s.State != watch.Finished || s.Extensible {
		return s, err
	}
	return s, federated.Forget(dir)
}
