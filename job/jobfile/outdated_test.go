package jobfile

import (
	"reflect"
	"strings"
	"testing"

	"tributary/job"
)

// The job file of an earlier run starts a job with today's rules, and still describes the stored job.
func TestOutdatedValuesLiveOnlyInStoredJobs(t *testing.T) {
	for assignment, file := range map[string]string{
		"search.version=1":              "search: {over: [{field: batch, values: [8, 16]}]}",
		"federated.holdout_by=position": "{data: {name: csv, path: rows.csv}, federated: {holdout: 0.2}}",
		"privacy.large_orders=false":    "{federated: {}, privacy: {epsilon: 0.5, delta: 1e-4, clip: 1}}",
	} {
		field, value, _ := strings.Cut(assignment, "=")
		today, err := Parse([]byte(file))
		if err != nil {
			t.Fatal(err)
		}
		saved, _ := Marshal(today)
		if line := Outdated(saved); line != "" {
			t.Errorf("a job of today gets the line %q", line)
		}
		stored := clone(today)
		if err := Apply(stored, assignment); err != nil || reflect.DeepEqual(stored, today) {
			t.Fatalf("%s changes nothing: %v", assignment, err)
		}
		if saved, _ = Marshal(stored); field == "privacy.large_orders" { // Marshal omits false.
			saved = []byte(strings.Replace(string(saved), "privacy:\n", "privacy:\n  large_orders: false\n", 1))
		}
		if got, err := ParseSaved(saved); err != nil || !reflect.DeepEqual(got, stored) {
			t.Errorf("%s: the stored job is %+v, %v", assignment, got, err)
		}
		fresh, err := Parse(saved)
		if err != nil || !reflect.DeepEqual(fresh, today) {
			t.Fatalf("%s: the new job is %+v, %v", assignment, fresh, err)
		}
		c, err := Combine(fresh, saved, []string{assignment})
		if err != nil || !reflect.DeepEqual(c.Spec, today) || c.Given(field) || GivenIn(saved)(field) {
			t.Fatalf("--set %s has an effect: %+v, %v", assignment, c, err)
		}
		for _, line := range []string{Outdated(saved), Outdated(nil, assignment), Outdated(saved, assignment)} {
			if !strings.HasSuffix(line, "no effect: "+field+": "+value) {
				t.Errorf("%s: the line is %q", assignment, line)
			}
		}
		again, old := job.NewRecord(c.Spec, nil), job.NewRecord(stored, nil)
		if again.Named = c.Given; !again.WithFormerDefaults(old).Same(old) {
			t.Errorf("%s: the file no longer describes its stored job", assignment)
		}
	}
}
