package fedopt

import "tributary/round"

// Deprecated: these are in package round.
type (
	Patience = round.Patience
	Cohorts  = round.Cohorts
	Gate     = round.Quorum
	Verdict  = round.Verdict
)

// Deprecated: these are in package round.
const Waits, Closes, Fails = round.Waits, round.Closes, round.Fails

// Deprecated: use [round.NewQuorum], [round.Cohort] and [round.Evaluators].
var NewGate, Cohort, Judges = round.NewQuorum, round.Cohort, round.Evaluators
