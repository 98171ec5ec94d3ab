package train

import (
	"fmt"

	"tributary/internal/base/rng"
)

// Batch appends to dst the indices of the examples that a rank trains on at a step. The data set has n examples. Batch
// also returns the epoch to which the batch's first example belongs.
//
// Each epoch has a permutation p of the examples that depends only on the seed and the epoch. Rank r gets the n/ranks
// examples p[r], p[r+ranks], p[r+2·ranks], ...; the last n mod ranks examples of p are skipped in that epoch. A rank's
// epochs form one endless stream, and step s, counted from 0, takes the positions from s·size to (s+1)·size. A batch
// may therefore span epochs.
//
// The result is a pure function of the arguments: it does not matter which
// worker serves the rank, or what that worker did before. Batch panics unless
// 0 ≤ rank < ranks ≤ n. It costs O(n); a [Sampler] remembers permutations.
func Batch(dst []int, n, ranks, rank int, seed, step uint64, size int) (indices []int, epoch uint64) {
	return NewSampler(n, ranks, seed).Batch(dst, rank, step, size)
}

// Sampler computes the same batches as [Batch], but caches the permutations of as many epochs as a batch may span, so
// that all ranks of a step share them. It is not safe for concurrent use.
type Sampler struct {
	n, ranks int
	key      rng.Key
	perms    []permutation // Epoch e is cached at index e mod len(perms).
}

type permutation struct {
	epoch uint64
	p     []int // nil if the entry is empty
}

// NewSampler returns the sampler of n examples for the given number of ranks.
// It panics unless 0 < ranks ≤ n.
func NewSampler(n, ranks int, seed uint64) *Sampler {
	if ranks <= 0 || ranks > n {
		panic(fmt.Sprintf("train: %d ranks for %d examples", ranks, n))
	}
	return &Sampler{n: n, ranks: ranks, key: rng.New(seed, "batch")}
}

// Batch is the function [Batch] with the sampler's n, ranks and seed. It allocates only to grow dst and at the start of
// an epoch.
func (s *Sampler) Batch(dst []int, rank int, step uint64, size int) (indices []int, epoch uint64) {
	s.check(rank)
	per := uint64(s.n / s.ranks)
	for len(s.perms) < size/int(per)+2 {
		s.perms = append(s.perms, permutation{})
	}
	first := step * uint64(size)
	for i := range uint64(size) {
		at := first + i
		dst = append(dst, s.perm(at / per)[rank+int(at%per)*s.ranks])
	}
	return dst, first / per
}

// Share appends to dst the indices of the examples that a rank processes in a full pass over the data, as the
// optimizers SPIDER and SVRG need: rank, rank+ranks, rank+2·ranks, ... below n. Unlike [Sampler.Batch] it skips no
// example, so shares may differ in length by one. To get the mean over all examples, multiply each rank's mean by its
// [Sampler.ShareWeight], and average the products.
//
// Fang et al., "SPIDER", NeurIPS 2018, Algorithm 1, arXiv:1807.01695.
func (s *Sampler) Share(dst []int, rank int) []int {
	s.check(rank)
	for i := rank; i < s.n; i += s.ranks {
		dst = append(dst, i)
	}
	return dst
}

// ShareWeight returns the length of rank's [Sampler.Share] divided by the mean length n/ranks. It is 1 if ranks divides
// n.
func (s *Sampler) ShareWeight(rank int) float64 {
	s.check(rank)
	length := (s.n - rank + s.ranks - 1) / s.ranks
	return float64(length) * float64(s.ranks) / float64(s.n)
}

func (s *Sampler) check(rank int) {
	if rank < 0 || rank >= s.ranks {
		panic(fmt.Sprintf("train: rank %d of %d", rank, s.ranks))
	}
}

func (s *Sampler) perm(epoch uint64) []int {
	c := &s.perms[epoch%uint64(len(s.perms))]
	if c.p == nil || c.epoch != epoch {
		if c.p == nil {
			c.p = make([]int, s.n)
		}
		s.key.With(epoch).Perm(c.p)
		c.epoch = epoch
	}
	return c.p
}
