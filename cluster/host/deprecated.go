package host

// Deprecated: Use [Host.Idle].
func (h *Host) Resting() bool { return h.Idle() }
