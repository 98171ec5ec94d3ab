package objective

// Deprecated: Use [Loss.Evaluate].
func (l *Loss) Judged() []float64 { return l.Evaluate() }
