package protocol

// Coding bounds the memory for the bases with which direct connections code a job's weights without loss.
type Coding struct {
	Versions    int   // that a sender keeps of each chunk
	ServerBytes int64 // on all servers together
	WorkerBytes int64 // in one worker
}

// CodingBytes returns the memory for bases that one of the job's shards gets if it has spare bytes. The checkpoint buffer
// comes first.
func (p *Plan) CodingBytes(spare int64, shards int) int64 {
	if p.Coding == nil {
		return 0
	}
	chunks := int64(p.Layout.Chunks())
	// The last chunk is shorter, so the others take more than the mean.
	need := p.Coding.ServerBytes / max(1, chunks-1) * ((chunks + int64(shards) - 1) / int64(shards))
	return min(need+chunks, p.Coding.ServerBytes, int64(float64(spare)/(1+garbageShare))-p.Buffer(spare, shards))
}
