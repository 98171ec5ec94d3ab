package worker

import (
	"fmt"
	"strings"
	"testing"

	"tributary/job"
	"tributary/job/jobfile"
)

// Whole amounts are a regression only where the job can be one.
func TestWholeAmountsKeepTheirClassesWhereNeeded(t *testing.T) {
	path := fileOfRows(t, "flats.csv", "area,rent\n", 900, func(_ int, a, b float64) string { return fmt.Sprintf("%v,%v", a, 5*int(100+130*a+30*b)) })
	with := func(sets ...string) *job.Spec {
		s := job.Default()
		s.Data = job.Data{Name: "csv", Path: path}
		for _, set := range sets {
			if err := jobfile.Set(s, set); err != nil {
				t.Fatal(err)
			}
		}
		return s
	}
	classes, number := with("data.balance=true"), with()
	const private = "federated={};privacy={epsilon: 3, clip: 1}"
	for sets, want := range map[string]bool{
		"seed=2":                                         true,
		"model.init=" + described(t, number):             true,
		"model.init=" + described(t, classes):            false,
		"model.init=on-another-machine":                  false,
		"data.schema=" + sampleSchema(t, number, false):  true,
		"data.schema=" + sampleSchema(t, classes, false): false,
		"data.words=rent":                                false,
		"data.balance=true":                              false,
		"objective=score":                                false,
		"federated={};federated.local.surrogate=2":       false,
		private: false,
		private + ";data.schema=" + sampleSchema(t, number, false): true,
	} {
		if set, err := Load(with(strings.Split(sets, ";")...)); err != nil || set.Train.Continuous != want {
			t.Errorf("%s: want a regression: %v; got the other kind, or %v", sets, want, err)
		}
	}
	// Workers get the submitter's decision, because they lack its model.init.
	for _, s := range []*job.Spec{number, with("model.init=" + described(t, classes))} {
		rec := must(NewRecord(s))
		stored := must(job.DecodeRecord(must(rec.Encode())))
		stored.Spec.Model.Init = ""
		if task := loadedTask(t, stored.Spec); task.Digest != rec.Data.Digest {
			t.Errorf("a worker reads other data with the model %q", s.Model.Init)
		}
	}
}
