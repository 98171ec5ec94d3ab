package job

import (
	"os"
	"reflect"
	"testing"
)

// reencoded returns what a process reads after r has been stored.
func reencoded(t *testing.T, r *Record) *Record {
	t.Helper()
	text, err := r.Encode()
	if err == nil {
		r, err = DecodeRecord(text)
	}
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// The IDs are those that release 0.10.0 derives. They name the keys of these jobs in users' stores.
func TestMigrationKeepsTheDerivedID(t *testing.T) {
	for file, id := range map[string]SubmissionID{"table-0.1.0.json": 0x041bf666f06a9383, "tensors-0.1.0.json": 0x03bb1b3e3e9572f9} {
		text, err := os.ReadFile("testdata/" + file)
		if err != nil {
			t.Fatal(err)
		}
		r, err := DecodeRecord(text)
		if err != nil || r.Submission != id || r.Defaults != FirstDefaults {
			t.Fatalf("%s: want the ID %v and the first defaults, got %+v, %v", file, id, r, err)
		}
		if r.Corrected != r.Spec.OwnWorkers() || reencoded(t, NewRecord(r.Spec, r.Tensors)).Corrected {
			t.Errorf("%s: only a stored job of a script has given unused tensors a gradient; corrected: %v", file, r.Corrected)
		}
		again := reencoded(t, r)
		if again.Format = r.Format; !reflect.DeepEqual(again, r) {
			t.Errorf("%s: a second migration makes %+v of %+v", file, again, r)
		}
		if origin, _ := again.Origin(); !SameRecord(origin, text) {
			t.Errorf("%s: its checkpoints no longer belong to the job", file)
		}
	}
}
