package round

import (
	"math/rand/v2"
	"testing"

	"tributary/internal/core/ledger"
)

// countingShard has one chunk, and counts the questions about it.
type countingShard struct {
	Shard
	staged             []bool
	questions, commits int
}

func (s *countingShard) Has(_ int, t uint64, rank int) bool {
	s.questions++
	return t == 0 && s.staged[rank]
}

func (s *countingShard) Limit() uint64            { return 1 }
func (s *countingShard) CanSave(uint64, int) bool { return true }
func (s *countingShard) Commit(Step)              { s.commits++ }

func TestAStepAsksAboutEachRankAFewTimes(t *testing.T) {
	const ranks = 4096
	ascending := make([]int, ranks)
	for i := range ascending {
		ascending[i] = i
	}
	for _, order := range [][]int{ascending, rand.New(rand.NewPCG(1, 2)).Perm(ranks)} {
		s := &countingShard{staged: make([]bool, ranks)}
		c := Closing{}.NewCloser(Site{Shard: s, Ledger: &ledger.State{}, Chunks: 1, Ranks: ranks, Depth: 1})
		for i, rank := range order {
			s.staged[rank] = true
			c.Staged(0, rank, 0)
			if s.commits != (i+1)/ranks {
				t.Fatalf("%d commits after %d pushes", s.commits, i+1)
			}
		}
		if s.questions > 3*ranks {
			t.Errorf("%d questions about %d ranks", s.questions, ranks)
		}
	}
}
