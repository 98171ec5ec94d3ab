package fedopt

import "tributary/round"

// Deprecated: these are in package round.
type (
	Patience = round.Patience
	Cohorts  = round.Cohorts
	Gate     = round.Gate
	Verdict  = round.Verdict
)

// Deprecated: these are in package round.
const Waits, Closes, Fails = round.Waits, round.Closes, round.Fails

// Deprecated: use [round.NewGate], [round.Cohort] and [round.Evaluators].
var NewGate, Cohort, Judges = round.NewGate, round.Cohort, round.Evaluators
