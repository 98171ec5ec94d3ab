package world

// Deprecated: Use [Sampler].
type Teller = Sampler
