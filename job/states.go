package job

import (
	"cmp"

	"tributary/internal/core/protocol"
	"tributary/layout"
)

// bytesPerValue is the size of a float32 value in a state.
const bytesPerValue = 4

// LargeStateBytes returns the length of the state that each rank, client or node keeps between steps, if it is known to
// be too long for one message. It returns 0 for shorter states, and does not count what only the user's code knows.
func (r *Record) LargeStateBytes() int64 {
	if r.Resolved != nil && r.Resolved.StateBytes > 0 {
		return r.Resolved.StateBytes
	}
	s := r.Spec
	if !s.IsDecentralized() && (s.OwnWorkers() && !s.KeepsClients() || s.IsSearch() || !s.KeepsStates()) {
		return 0
	}
	l, err := layout.New(r.Tensors, s.Chunk)
	if err != nil {
		return 0 // Compilation reports it.
	}
	values := 0
	switch {
	case s.IsDecentralized():
		values, _ = s.Decentralized.rule().Lengths(l.P)
	case s.KeepsClients():
		values = l.P
	case r.Resolved == nil && !s.IsFederated():
		values = r.workloadStateLen(l.Tensors)
	}
	if n := int64(values) * bytesPerValue; n > protocol.MaxStateBytes {
		return n
	}
	return 0
}

// workloadStateLen returns the number of values that the job's environment, objective or gradient estimator keeps for
// each rank, according to the workloads that this program has registered.
func (r *Record) workloadStateLen(tensors []layout.Tensor) int {
	s := r.Spec
	switch e := s.Estimator(); {
	case s.HasWorld():
		if source, err := s.NewSource(); err == nil {
			return source.StateLen()
		}
	case s.remembers():
		return cmp.Or(s.queueLen(), r.trainingExamples())
	case e != nil && e.State != nil:
		return e.State(tensors)
	}
	return 0
}

// queueLen returns the length of the queue that the objective remembers, or 0 if it has a value for each example.
func (s *Spec) queueLen() int {
	if l, err := s.loss(); err == nil && l.Encoder != nil && l.Encoder.Queue != nil {
		return l.Encoder.Queue(l.Hyper())
	}
	return 0
}

func (r *Record) trainingExamples() int {
	if r.Data == nil {
		return 0
	}
	return r.Data.Train
}
