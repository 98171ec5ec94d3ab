package job

// QuantizedBase describes the buffers of a script's model that are constant, and so are no tensors of its job.
type QuantizedBase struct {
	// Digest identifies their values in the process that has created the job.
	Digest string `json:"digest"`
	// Stored lists the buffers if the job's checkpoints hold their bytes, so that a model file can have them.
	Stored []BaseTensor `json:"stored,omitempty"`
}

// BaseTensor describes one buffer of a [QuantizedBase].
type BaseTensor struct {
	Name  string `json:"name"`
	Type  string `json:"type"` // as the safetensors format calls it, such as I32
	Shape []int  `json:"shape"`
	Bytes int64  `json:"bytes"`
}

// StoredBytes returns the size of the buffers in the job's checkpoints.
func (b QuantizedBase) StoredBytes() (n int64) {
	for _, t := range b.Stored {
		n += max(0, t.Bytes)
	}
	return n
}
