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
		what := [...]string{Own: "sums of its own", Norms: "the norm of each contribution", Dots: "the product of each two contributions", Distances: "the distance of each two contributions", Greatest: "the greatest element of each contribution"}[p.Sums]
		over := "the model"
		if p.ByTensor {
			over = "each tensor"
		}
		facts = append(facts, fmt.Sprintf("needs %s over %s: %d numbers per block", what, over, p.Len(ranks+s.SummedVectors(ranks))))
	}
	if s.Combines {
		facts = append(facts, "combines by coordinate; each tensor of a contribution by itself")
	} else {
		facts = append(facts, "weighs by gradient or delta; what else a contribution carries takes the same weights")
	}
	if s.Fixed {
		fact := "adds whole numbers of 64 bits: the same in any order"
		if s.Bound > 0 {
			fact += fmt.Sprintf("; with room for elements up to %v", s.Bound)
		}
		facts = append(facts, fact)
	}
	for _, n := range s.Named {
		facts = append(facts, fmt.Sprintf("rank %d (%s) is no contribution; every step waits for it", n.Rank, n.Name))
	}
	if s.Draws {
		facts = append(facts, "draws a number for each parameter, the same however the model is cut")
	}
	return append(facts, "keeps "+s.describeState(ranks), "folded: "+s.Fold.String())
}

func (s *Spec) describeSolving() string {
	if s.Streams() {
		return "weights follow from the headers of contributions: every shard has them at once"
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
		return "nothing from step to step"
	}
	return strings.Join(parts, ", ") + " from step to step, in every checkpoint"
}

// String describes whether contributions can be accumulated as they arrive.
func (f Fold) String() string {
	return [...]string{
		NoFold:     "no, all contributions of a step are kept until it closes",
		FoldByMeta: "yes, each contribution can be added as it comes",
		FoldByNorm: "yes, each contribution can be added once its own norm is known",
	}[f]
}
