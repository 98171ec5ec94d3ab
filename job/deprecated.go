package job

import (
	"tributary/aggregate"
	"tributary/fedopt"
	"tributary/protocol"
	"tributary/round"
)

// Aggregate says how contributions become one.
//
// Deprecated: use [aggregate.Config].
type Aggregate = aggregate.Config

// Numerics is the version of the results that this program computes for jobs that are not
// federated.
//
// Deprecated: use [Spec.Numerics].
const Numerics = protocol.Numerics

// Objective returns the local training algorithm of a federated job's clients.
//
// Deprecated: use [Spec.LocalWork]. The job's objective is [Spec.Loss].
func (s *Spec) Objective() (fedopt.LocalWork, error) { return s.LocalWork() }

// Deprecated: Use [Spec.CheckAmendment].
func (s *Spec) GoOnAs(to *Spec) error { return s.CheckAmendment(to) }

// Deprecated: Use [Record.ChunkedLike].
func (r *Record) CutAs(old *Record) *Record { return r.ChunkedLike(old) }

// Deprecated: Use [Spec.StragglerPolicy].
func (s *Spec) Patience() round.Patience { return s.StragglerPolicy() }
