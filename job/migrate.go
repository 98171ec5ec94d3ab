package job

// migrate turns a record that an earlier release stored into today's form, so that no other code needs to know the old
// ones. [DecodeRecord] calls it. A migrated record may be stored and decoded again, so each step must be idempotent.
//
// Three absent fields are never migrated. A zero timeouts.replace may be the user's choice. Another federated.holdout_by
// would move training rows into the test. The privacy account depends on privacy.large_orders.
func (r *Record) migrate() {
	// This comes first: the derived ID is a hash of the fields as they were stored, and names the job's keys in the store.
	if len(r.Owners) > 0 {
		r.Submission = r.SubmissionID()
	}
	if r.Defaults == 0 {
		if r.Defaults = FixedDefaults; r.Submission.IsDerived() {
			r.Defaults = FirstDefaults
		}
	}
	r.restoreReading()
}
