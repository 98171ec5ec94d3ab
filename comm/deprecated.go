package comm

// Deprecated: Use [DecisionsSubject].
func NewsSubject(job string) string { return DecisionsSubject(job) }
