package worker

import (
	"fmt"
	"strings"
	"testing"

	"tributary/job"
	"tributary/job/jobfile"
)

// Whole amounts are a regression only where the commands' reading is set, and the job can be one.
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
	classes, number := with("data.reading=6"), with("data.reading=7")
	const private = "federated={};privacy={epsilon: 3, clip: 1}"
	for sets, want := range map[string]bool{
		"seed=2":                                    true,
		"model.init=" + described(t, number):        true,
		"model.init=" + described(t, classes):       false,
		"model.init=on-another-machine":             false,
		"data.schema=" + sampleSchema(t, number, 7): true,
		"data.schema=" + sampleSchema(t, number, 6): false,
		"data.words=rent":                           false,
		"data.balance=true":                         false,
		"objective=score":                           false,
		"federated={};federated.local.surrogate=2":  false,
		private: false,
		private + ";data.schema=" + sampleSchema(t, number, 7): true,
	} {
		s := with(strings.Split(sets, ";")...)
		for _, reading := range []int{NewJobReading(s), 7} {
			s.Data.Reading = reading
			if set, err := Load(s); err != nil || set.Train.Continuous != want {
				t.Errorf("%s with reading %d: want a regression: %v; got the other kind, or %v", sets, reading, want, err)
			}
		}
	}
	for _, s := range []*job.Spec{with(), with("model.init=" + described(t, number))} {
		if must(Load(s)).Train.Continuous {
			t.Errorf("a program that names no reading gets a regression from the model %q", s.Model.Init)
		}
	}
	// Workers get the submitter's decision, because they lack its model.init.
	for _, s := range []*job.Spec{number, with("data.reading=7", "model.init="+described(t, classes))} {
		rec := must(NewRecord(s))
		stored := must(job.DecodeRecord(must(rec.Encode())))
		if task := loadedTask(t, stored.Spec); stored.Spec.Data.Reading != 6 || task.Digest != rec.Data.Digest {
			t.Errorf("a worker reads other data, with the reading %d", stored.Spec.Data.Reading)
		}
	}
}
