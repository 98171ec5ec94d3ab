package wire

// OtherSubmission reports whether a message belongs to another submission of its job than the receiver's own.
// The ID is 0 in a process that does not know it, and such messages are accepted.
func (h *Header) OtherSubmission(own uint64) bool {
	return h.Submission != own && h.Submission != 0 && own != 0
}
