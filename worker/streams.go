package worker

import (
	"tributary/internal/rng"
	"tributary/train"
)

// streams says which examples each rank sees: its part of all of them, dealt out anew in
// every epoch, or those that are the rank's own (data.partition).
type streams struct {
	ranks int // that see different examples: one if all see the same
	all   *train.Sampler
	parts [][]int          // of each rank; nil unless they have their own
	mine  []*train.Sampler // of each part
}

func newStreams(t *Task, ranks int) *streams {
	if t.World != nil {
		return nil
	}
	if !t.Spec.Estimate.IsZero() { // which compares losses of the same examples
		ranks = 1
	}
	s := &streams{ranks: ranks, all: train.NewSampler(t.Train.N, ranks, t.Spec.Seed)}
	if t.Spec.Data.Partition.Kind == "" {
		return s
	}
	s.parts = t.Parts
	for rank, part := range s.parts {
		s.mine = append(s.mine, train.NewSampler(len(part), 1, rng.New(t.Spec.Seed, "own examples").Uint64(uint64(rank))))
	}
	return s
}

// batch appends to dst the n examples of a rank at a step.
func (s *streams) batch(dst []int, rank int, step uint64, n int) []int {
	if s.parts == nil {
		dst, _ = s.all.Batch(dst, rank%s.ranks, step, n)
		return dst
	}
	from := len(dst)
	dst, _ = s.mine[rank].Batch(dst, 0, step, n)
	for i, at := range dst[from:] {
		dst[from+i] = s.parts[rank][at]
	}
	return dst
}

// own are the examples of a rank; nil if it has none of its own.
func (s *streams) own(rank int) []int {
	if s.parts == nil {
		return nil
	}
	return s.parts[rank]
}

// share is all that a rank stands for, and its length over the mean one.
func (s *streams) share(rank int) (examples []int, weight float64) {
	if s.parts == nil {
		return s.all.Share(nil, rank%s.ranks), s.all.ShareWeight(rank % s.ranks)
	}
	n := 0
	for _, p := range s.parts {
		n += len(p)
	}
	return s.parts[rank], float64(len(s.parts[rank])*len(s.parts)) / float64(n)
}
