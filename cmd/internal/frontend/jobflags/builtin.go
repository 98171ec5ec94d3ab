package jobflags

import (
	_ "embed"

	"tributary/job"
	"tributary/job/jobfile"
)

// DigitsJob is the built-in job for data-parallel and decentralized training.
//
//go:embed digits.yaml
var DigitsJob []byte

// federatedJob is the built-in federated job for the named data sets. Its clients are few per round and skewed, which
// shows how strategies differ.
//
//go:embed federated.yaml
var federatedJob []byte

// builtIn returns the job that the assignments change if there is no job file.
//
// Every command has a job of its own, on which users' scripts rely. The assignments select another one only where the
// command's own job would refuse them.
func (f *Flags) builtIn() (*job.Spec, error) {
	if f.BuiltIn != nil {
		return jobfile.Parse(f.BuiltIn)
	}
	if !f.Simulated {
		if policy, err := jobfile.ForWorld(f.assignments); policy != nil || err != nil {
			return policy, err
		}
	}
	asked := job.Default()
	for _, a := range f.assignments {
		_ = jobfile.Set(asked, a) // The error is reported when the assignments are applied.
	}
	federated := f.Simulated || asked.Strategy != "" && !asked.IsFederated()
	switch {
	case !federated || asked.IsDecentralized() || asked.HasFragments():
	case f.Data != "": // The same job as `up --data` has with a field of the section federated.
		f.assignments = append(f.assignments, "federated={}")
	default:
		return jobfile.Parse(federatedJob)
	}
	f.sizable = true
	return jobfile.Parse(DigitsJob)
}
