package job

import "cmp"

// These versions of the reading rules are the last that scales a table's numbers by their range, and the first that
// standardises them. Package dataset defines them.
const (
	rangeReading    = 5
	standardReading = 6
)

// recordedReading returns the version that a record has for a reading. Version 7 only decides whether the label is a
// number, and the record has that decision in data.regression.
func recordedReading(reading int) int { return min(reading, standardReading) }

// standardized reports whether the data are read by rules that standardise numbers. The digest does not show that.
func (d *DataRecord) standardized() bool { return d != nil && d.Reading >= standardReading }

// OpenReading stands for the data of a job that names no data.reading. The default depends on the release and on the
// submitting program, so such a job matches a stored job with either scaling.
type OpenReading interface {
	// Read describes the data as the given version of the rules reads them.
	Read(reading int) (*DataRecord, error)
	// Adopt makes the submitter load its data with the given version from now on.
	Adopt(reading int)
}

// ReadLike returns a copy of r whose data are scaled like those of the stored job old, and the reading that does so. It
// returns r and 0 if the scaling is the same already, or if r cannot take the other one.
func (r *Record) ReadLike(old *Record) (*Record, int) {
	if r.Data == nil || r.Data.Open == nil || old.Data == nil || r.Data.standardized() == old.Data.standardized() {
		return r, 0
	}
	reading := cmp.Or(old.Spec.Data.Reading, old.Data.Reading, rangeReading)
	data, err := r.Data.Open.Read(reading)
	if err != nil {
		return r, 0 // The stored job's data could be read that way, so these are others.
	}
	c := *r
	c.Data = data
	return &c, reading
}
