package jobfile

import (
	"cmp"
	"time"

	"go.yaml.in/yaml/v3"

	"tributary/job"
)

// expandRegistered sets the defaults that come with data.name: local. They keep one site from halting the job,
// and a failure from undoing rounds that may have taken hours.
func expandRegistered(s *job.Spec, root *yaml.Node) {
	if !s.HasRegisteredClients() && valueAt(root, "data", "name") == job.LocalData {
		s.Timeouts.Worker, s.OnBad = job.Duration(time.Minute), "null"
		s.Checkpoint.Every = 1
	}
	if !s.IsFederated() || !s.HasRegisteredClients() && valueAt(root, "data", "name") != job.LocalData {
		return
	}
	// The scale of a user's own model is unknown: its arrays may hold prices or running variances.
	if !s.OwnWorkers() && valueAt(root, "model", "kind") == "tensors" || s.OwnWorkers() && !s.HasRegisteredClients() {
		s.Federated.MaxDelta = 0
	}
	// A private job waits for all clients, because a round without them spends its share of the budget on noise.
	if (s.IsPrivate() || nodeAt(root, "privacy") != nil) && !(s.IsPrivate() && s.HasRegisteredClients()) {
		s.Federated.MinAvailableNodes = 0
	}
}

// expandHoldout makes a job that is given its first holdout draw the rows by their values.
func expandHoldout(s *job.Spec, root *yaml.Node) {
	share := valueAt(root, "federated", "holdout")
	if f := &s.Federated; f.Holdout == 0 && share != "" && share != "0" {
		f.HoldoutBy = cmp.Or(f.HoldoutBy, job.ByValues)
	}
}

// CheckHoldout returns an error if the user has asked for a draw by values that the job's data do not have. Validation
// cannot tell, because values is also the default.
func (c *Combined) CheckHoldout() error {
	const path = "federated.holdout_by"
	if s := c.Spec; !c.Given(path) || s.Federated.HoldoutBy != job.ByValues || s.CanHoldOutByValues() {
		return nil
	}
	return job.Problems{{Path: path, Text: "values needs a table or the files of sites, not " + c.Spec.Data.Name + ": leave it out, or write position"}}
}
