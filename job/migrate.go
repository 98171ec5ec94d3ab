package job

// formerFields are the fields of a record that only earlier releases write. Each says that its job has the right rule.
type formerFields struct {
	// Without SkipsUnused (release 0.1.0), a script's tensor without a gradient got a gradient of zero, and so decayed.
	SkipsUnused bool `json:"skips_unused"`
	// Without ClipSkipsCounts (up to release 0.6.0), optimizer.clip took the counts of moe_bias for gradients.
	ClipSkipsCounts bool `json:"clip_skips_counts"`
}

// lastFormatWithFormerFields is the format of release 0.10.0.
const lastFormatWithFormerFields = 13

// CorrectedNumerics is the least numerics version of a job or study that began with a wrong rule of an earlier release.
// It resumes with the right rule, and the rise of its version marks that step.
const CorrectedNumerics = 7

// CurrentNumerics returns the numerics version with which this program continues the job.
func (r *Record) CurrentNumerics() int {
	if r.Corrected {
		return max(CorrectedNumerics, r.Spec.Numerics())
	}
	return r.Spec.Numerics()
}

// migrate turns a record that an earlier release stored into today's form, so that no other code needs to know the old
// ones. [DecodeRecord] calls it. A migrated record may be stored and decoded again, so each step must be idempotent.
//
// Three absent fields are never migrated. A zero timeouts.replace may be the user's choice. Another federated.holdout_by
// would move training rows into the test. The privacy account depends on privacy.large_orders.
func (r *Record) migrate(former formerFields) {
	// This comes first: the derived ID is a hash of the fields as they were stored, and names the job's keys in the store.
	if len(r.Owners) > 0 {
		r.Submission = r.SubmissionID()
	}
	if r.Format <= lastFormatWithFormerFields {
		r.Corrected = r.Spec.OwnWorkers() && !former.SkipsUnused || !former.ClipSkipsCounts && r.Spec.HasCountsBesideClip()
	}
	if r.Defaults == 0 {
		if r.Defaults = FixedDefaults; r.Submission.IsDerived() {
			r.Defaults = FirstDefaults
		}
	}
	r.restoreReading()
}
