package node

import (
	"tributary/comm/direct"
	"tributary/internal/core/coding"
)

// coding returns the terms under which direct connections may now code the job's tensors. A job that has ended has none,
// which frees its bases.
func (r *jobRun) coding() direct.Coding {
	limits := r.pipe.Coding
	if ended, _ := r.measures.read(); limits == nil || !ended.IsZero() {
		return direct.Coding{}
	}
	server := coding.Terms{Submission: r.pipe.Submission, Versions: limits.Versions}
	worker := server
	worker.Bytes = limits.WorkerBytes
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, d := range r.held {
		server.Bytes += r.pipe.CodingBytes(r.spare(d.shards), d.shards)
	}
	server.Bytes = min(server.Bytes, limits.ServerBytes)
	return direct.Coding{Server: server, Worker: worker, Meter: &r.carried}
}
