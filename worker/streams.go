package worker

import (
	"tributary/internal/base/rng"
	"tributary/internal/builtin/train"
)

// streams selects the training examples of each rank: its share of all examples, reshuffled in every epoch, or its own
// partition if the job sets data.partition.
type streams struct {
	ranks int // ranks is the number of distinct streams; it is 1 if all ranks use the same examples.
	all   *train.Sampler
	parts [][]int          // parts holds each rank's partition, or is nil.
	mine  []*train.Sampler // mine has a sampler for each partition.
}

func newStreams(t *Task, ranks int) *streams {
	if t.World != nil {
		return nil
	}
	if !t.Spec.Estimate.IsZero() { // An estimate compares losses of the same examples.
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

// batch appends to dst the indices of the n examples that a rank uses in a step.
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

// own returns the indices of the examples in a rank's partition, or nil if the data are not partitioned.
func (s *streams) own(rank int) []int {
	if s.parts == nil {
		return nil
	}
	return s.parts[rank]
}

// share returns the examples that a rank covers in a gradient over the whole data set, and their number divided by the
// mean number per rank.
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
