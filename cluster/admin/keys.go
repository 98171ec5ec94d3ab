package admin

import "tributary/job"

// DataKey returns the store key that records how the learners of the submission rec read their data.
func DataKey(rec *job.Record) string { return dataPrefix(rec.Name) + rec.SubmissionID().String() }

func dataPrefix(job string) string { return "data." + job + "." }
