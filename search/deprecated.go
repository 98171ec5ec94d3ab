package search

// Deprecated: Use [Methods].
func Ways() []Method { return Methods() }

// Deprecated: Use [ParseDimension].
func ParseOver(text string) (Dimension, error) { return ParseDimension(text) }

// Deprecated: Use [Table.Results].
func (t *Table) Answers() []Result { return t.Results() }

// Deprecated: Use [Swarm.Observe].
func (s *Swarm) Judge(values []float64) { s.Observe(values) }

// Deprecated: Use [Dimension].
type Over = Dimension

// Deprecated: Use [Method].
type Way = Method

// Deprecated: Use [Request].
type Question = Request

// Deprecated: Use [Result].
type Answer = Result
