package job

import (
	"cmp"
	"encoding/json"

	"tributary/internal/base/reading"
)

// These are the values of data.scaling.
const (
	StandardScaling = "standard" // Each numeric column gets the mean 0 and the standard deviation 1.
	RangeScaling    = "range"    // Each numeric column spans 0 to 1.
)

// HasScaling reports whether a built-in model reads tables in the job, at its workers or at its sites.
func (s *Spec) HasScaling() bool {
	return s.Data.IsTable() || s.HasRegisteredClients() && !s.OwnWorkers()
}

// RestoreReading gives a job that was just loaded the rules for tables with the stored version, and the scaling that they
// imply. The digest of the data does not cover the scaling.
func (s *Spec) RestoreReading(version int) {
	if s == nil || !s.HasScaling() {
		return
	}
	s.Data.Reading = reading.Stored(version)
	implied := StandardScaling
	if s.Data.Reading.ScalesByRange {
		implied = RangeScaling
	}
	s.Data.Scaling = cmp.Or(s.Data.Scaling, implied)
}

// restoreReading makes every process read the job's table by the rules that the job began with.
func (r *Record) restoreReading() {
	version := 0
	if r.Data != nil {
		version = r.Data.Reading
	}
	r.Spec.RestoreReading(version)
	r.Began.RestoreReading(version)
	r.Spec.Data.Reading.AmountsAreClasses = r.Spec.HasScaling() // data.regression has the submitter's decision.
}

// standardized reports whether the data's schema standardises numbers.
func (d *DataRecord) standardized() bool {
	var schema struct{ Standardized bool }
	_ = json.Unmarshal(d.Schema, &schema) // Data without a schema are not standardised.
	return schema.Standardized
}

// ReadLike returns d with the rules of a stored job's data, and with their scaling unless d names one.
func (d Data) ReadLike(stored *Data) Data {
	d.Reading, d.Scaling = stored.Reading, cmp.Or(d.Scaling, stored.Scaling)
	return d
}

// DataToMatch returns d, the data of a job that is submitted again, as the stored job r has read them.
func (r *Record) DataToMatch(d Data) Data {
	d = d.ReadLike(&r.Spec.Data)
	d.Reading.AmountsAreClasses = !r.Spec.Data.Regression
	return d
}

// keepingReading returns a copy of s that reads its table like old, of which it is an amendment.
func (s *Spec) keepingReading(old *Spec) *Spec {
	c := *s
	c.Data = s.Data.ReadLike(&old.Data)
	return &c
}

// OpenReading stands for the data of a job that is being submitted. An earlier release may have stored the same job
// with other rules for its table.
type OpenReading interface {
	// Read returns the record of the submitted job, with the data as the stored job reads them.
	Read(submitted *Spec, stored *Record) (*Record, error)
	// Adopt makes the submitter load its data like the stored job from now on.
	Adopt(stored *Record)
}

// ReadLike returns a copy of r whose table is read and scaled like that of the stored job old, and true. It returns r and
// false if old has today's rules, or if r cannot take others.
func (r *Record) ReadLike(old *Record) (*Record, bool) {
	if r.Data == nil || r.Data.Open == nil || old == nil || !old.Spec.Data.Reading.Outdated() {
		return r, false
	}
	again, err := r.Data.Open.Read(r.Spec, old)
	if err != nil {
		return r, false // The stored job's data could be read that way, so these are others.
	}
	c := *r
	c.Spec, c.Tensors, c.Data = again.Spec, again.Tensors, again.Data
	return &c, true
}
