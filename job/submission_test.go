package job

import (
	"testing"
	"time"
)

// storedRecord is a record of a release that had no submission IDs.
const storedRecord = `{"name":"j","numerics":4,"spec":{"name":"j","seed":7,"steps":100,"ranks":2},"tensors":null,"owners":["ps-1"],"coordinator":"ps-1"}`

func TestSubmissionIDSurvivesEncodingAndAmending(t *testing.T) {
	for _, id := range []SubmissionID{0, NewSubmissionID(time.Unix(1.8e9, 0), 5)} {
		rec, err := DecodeRecord([]byte(storedRecord))
		if err != nil {
			t.Fatal(err)
		}
		rec.Submission = id
		longer := *rec.Spec
		longer.Steps *= 2
		amended, err := rec.Amend(&longer)
		if err != nil {
			t.Fatal(err)
		}
		text, err := amended.Encode()
		if err != nil {
			t.Fatal(err)
		}
		read, err := DecodeRecord(text)
		if err != nil || read.SubmissionID() != rec.SubmissionID() {
			t.Errorf("the ID %v is lost in %s: %v", rec.SubmissionID(), text, err)
		}
		if origin, _ := read.Origin(); !SameRecord(origin, []byte(storedRecord)) {
			t.Errorf("the ID makes equal jobs differ: %s", origin)
		}
	}
}

func TestStoredJobsDeriveTheirSubmissionID(t *testing.T) {
	rec, err := DecodeRecord([]byte(storedRecord))
	if err != nil {
		t.Fatal(err)
	}
	derived := rec.SubmissionID()
	if rec.Spec.Seed++; rec.DerivedID() == derived {
		t.Error("a job with another seed has the same ID")
	}
	now := time.Unix(1.8e9, 0)
	first, second := NewSubmissionID(now, ^uint64(0)), NewSubmissionID(now.Add(time.Millisecond), 0)
	if derived == 0 || !derived.IsDerived() || first.IsDerived() || derived >= first || first >= second {
		t.Errorf("IDs do not ascend with the time of submission: %v, %v, %v", derived, first, second)
	}
}
