package ctl

import (
	"strings"
	"testing"

	"tributary/job"
	"tributary/job/jobfile"
)

// Earlier releases stored a study with a checkpoint every ten rounds, and held out its rows by position.
func TestSubmitNamesTheValuesThatAStoredJobKeeps(t *testing.T) {
	file := []byte("{name: j, data: {name: local, schema: schema.json}, federated: {clients: 3, holdout: 0.2}}")
	fresh, err := jobfile.Parse(file)
	if err != nil {
		t.Fatal(err)
	}
	stored := *fresh
	stored.Checkpoint.Every, stored.Federated.HoldoutBy, stored.Federated.MinAvailableNodes = 10, "", 2
	old := job.NewRecord(&stored, nil)
	for assignment, want := range map[string]string{
		"checkpoint.keep=3":               "",
		"checkpoint.every=10":             "",
		"checkpoint.every=1":              "checkpoint.every from 10 to 1; stop the job, and then run: tributary resume j --set checkpoint.every=1",
		"federated.min_available_nodes=0": "--set federated.min_available_nodes=0",
		"federated.holdout_by=values":     "keeps holding out rows by position",
		"federated.holdout_by=position":   "",
	} {
		given, err := jobfile.Combine(fresh, file, []string{assignment})
		if err != nil {
			t.Fatal(err)
		}
		got := strings.Join(keptValues(job.NewRecord(given.Spec, nil), old, given.Given), "\n")
		if !strings.Contains(got, want) || (got == "") != (want == "") || strings.Contains(got, "\n") {
			t.Errorf("%s: %q, want %q", assignment, got, want)
		}
	}
}
