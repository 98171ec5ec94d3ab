package job

import (
	"bytes"
	"encoding/json"
)

// SameRecord reports whether this program reads the same from two encoded records, numerics
// apart: other versions of it may have written other fields. Checkpoints know their job by it.
func SameRecord(a, b []byte) bool {
	if bytes.Equal(a, b) {
		return true
	}
	x, errX := DecodeRecord(a)
	y, errY := DecodeRecord(b)
	return errX == nil && errY == nil && x.Same(y)
}

// Same reports whether two records say the same, apart from numerics and the submission ID.
func (r *Record) Same(o *Record) bool {
	a, errA := r.said()
	b, errB := o.said()
	return errA == nil && errB == nil && bytes.Equal(a, b)
}

// said is the record as JSON, alike for all ways to say the same.
func (r *Record) said() ([]byte, error) {
	s := *r
	s.FrozenTensors, s.SkipsUnused = 0, false
	s.Numerics, s.Submission, s.Spec = 0, 0, s.Spec.spelled()
	if s.Began != nil {
		s.Began = s.Began.spelled()
	}
	if s.Data != nil {
		s.Data = &DataRecord{Digest: s.Data.Digest, Frozen: s.Data.Frozen} // of the rest, too
	}
	return json.Marshal(&s)
}

// spelled returns a copy of s that says what it may have left to a rule.
func (s *Spec) spelled() *Spec {
	c := *s
	c.Aggregate.By = s.Aggregate.Weighs()
	return &c
}
