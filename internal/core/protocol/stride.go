package protocol

// Progress converts a number of protocol steps to the number that users see: complete optimizer updates or, in a
// decentralized job, rounds.
func (t *Terms) Progress(steps uint64) uint64 { return steps / max(1, t.Phases) * max(1, t.Stride) }

// StepsFor is the inverse of [Terms.Progress]. It returns the fewest protocol steps that cover the given progress.
func (t *Terms) StepsFor(progress uint64) uint64 {
	stride := max(1, t.Stride)
	return (progress + stride - 1) / stride * max(1, t.Phases)
}
