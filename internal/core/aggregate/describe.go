package aggregate

import (
	"fmt"
	"strings"
)

// Describe returns short statements that explain how the rule processes the contributions of a job with the given
// number of ranks.
func (s *Spec) Describe(ranks int) []string {
	facts := []string{s.describeSolving()}
	for _, p := range s.Passes {
		what := [...]string{Own: "sums of its own", Norms: "the norm of each gradient", Dots: "the inner product of each pair of gradients", Distances: "the distance between each pair of gradients", Greatest: "the greatest element of each gradient"}[p.Sums]
		over := "the model"
		if p.ByTensor {
			over = "each tensor"
		}
		facts = append(facts, fmt.Sprintf("needs %s over %s: %d numbers per block", what, over, p.Len(ranks+s.SummedVectors(ranks))))
	}
	if s.Combines {
		facts = append(facts, "aggregates each coordinate of each pushed tensor separately")
	} else {
		facts = append(facts, "gives each rank one weight, for its gradient or delta and all else that it pushes")
	}
	if s.Fixed {
		fact := "adds 64-bit integers, so the order does not affect the sum"
		if s.Bound > 0 {
			fact += fmt.Sprintf("; with room for elements up to %v", s.Bound)
		}
		facts = append(facts, fact)
	}
	for _, n := range s.Named {
		facts = append(facts, fmt.Sprintf("rank %d (%s) is a separate input of the rule; every step waits for it", n.Rank, n.Name))
	}
	if s.Draws {
		facts = append(facts, "draws a random number for each parameter, independent of the sharding")
	}
	return append(facts, "keeps "+s.describeState(ranks), "running sum: "+s.Fold.String())
}

func (s *Spec) describeSolving() string {
	if s.Streams() {
		return "needs no communication between shards"
	}
	return "solved once per step, by the owner of shard 0"
}

func (s *Spec) describeState(ranks int) string {
	var parts []string
	for _, sl := range s.Slots {
		n := "1 vector"
		if sl.ByRank {
			n = fmt.Sprintf("%d vectors", sl.vectors(ranks))
		}
		parts = append(parts, fmt.Sprintf("%s as long as the model (%s)", n, sl.Name))
	}
	if s.State > 0 {
		parts = append(parts, fmt.Sprintf("%d numbers", s.State))
	}
	if len(parts) == 0 {
		return "no state between steps"
	}
	return strings.Join(parts, ", ") + " from step to step, in every checkpoint"
}

// String describes whether contributions can be accumulated as they arrive.
func (f Fold) String() string {
	return [...]string{
		NoFold:     "no, all gradients of a step are kept until it closes",
		FoldByMeta: "yes, each gradient can be added as it arrives",
		FoldByNorm: "yes, each gradient can be added once its own norm is known",
	}[f]
}
