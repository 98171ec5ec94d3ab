package job

import (
	"tributary/aggregate"
	"tributary/fedopt"
)

// Aggregate says how contributions become one.
//
// Deprecated: use [aggregate.Config].
type Aggregate = aggregate.Config

// Numerics is the version of the results that this program computes for jobs that are not
// federated.
//
// Deprecated: use [Spec.Numerics].
const Numerics = numerics

// Objective is what the clients of a federated job do in a round.
//
// Deprecated: use [Spec.LocalWork]. The job's objective is [Spec.Loss].
func (s *Spec) Objective() (fedopt.LocalWork, error) { return s.LocalWork() }
