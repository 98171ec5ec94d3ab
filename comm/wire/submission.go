package wire

// OtherSubmission reports whether a message belongs to another submission of its job than the receiver's own.
// Processes of earlier releases send no submission ID, and their messages are accepted.
func (h *Header) OtherSubmission(own uint64) bool {
	return h.Submission != own && h.Submission != 0 && own != 0
}
