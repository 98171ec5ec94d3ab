package job

import (
	"fmt"

	"tributary/internal/core/ledger"
)

// HasBundles reports whether the job takes the mean within bundles of ranks first, so that workers can push that mean.
func (s *Spec) HasBundles() bool { return s.Bundle > 1 }

// checkBundle reports at most one reason why the job cannot have bundles.
func (s *Spec) checkBundle(c *checker) {
	if s.Bundle < 0 || s.Bundle > ledger.MaxRanks {
		c.between("bundle", s.Bundle, 1, ledger.MaxRanks)
		return
	}
	if s.BundleParts < 0 || s.BundleParts > ledger.MaxRanks {
		c.between("bundle_parts", s.BundleParts, 1, ledger.MaxRanks)
		return
	}
	if !s.HasBundles() { // A launcher may still add bundles, so compilation checks that the parts divide them.
		return
	}
	if need, setting := s.bundleConflict(); need != "" {
		c.bad("bundle", "needs %s, and the job has %s: leave out one of the two", need, setting)
	} else if ranks := s.RankCount(); ranks%s.Bundle != 0 {
		c.bad("bundle", "%d does not divide the job's %d ranks: want a multiple of it as ranks, such as %d",
			s.Bundle, ranks, s.Workers*s.Bundle)
	}
}

// WhyNoBundle returns the reason why the job cannot have bundles of the given number of ranks, or "" if it can.
func (s *Spec) WhyNoBundle(size int) string {
	if need, setting := s.bundleConflict(); need != "" {
		return fmt.Sprintf("bundles need %s, and the job has %s", need, setting)
	}
	if size > 1 && s.RankCount()%size != 0 {
		return fmt.Sprintf("bundles of %d do not divide the job's %d ranks", size, s.RankCount())
	}
	return ""
}

// bundleConflict returns the first need of bundles that the job does not meet, and the setting that is responsible.
// Both are empty if there is no conflict.
func (s *Spec) bundleConflict() (need, setting string) {
	const (
		mean       = "the plain mean"
		dense      = "dense pushes in f32, native or bf16"
		allRanks   = "steps with the gradients of all ranks"
		recomputed = "gradients that any worker can recompute"
	)
	switch kind := s.Kind(); {
	case kind.HasRounds() || kind == KindSearch:
		return allRanks, "the section " + kind.String()
	case s.HasFragments():
		return allRanks, "the section diloco"
	case s.Closing.Impatient():
		return allRanks, "closing.quorum or closing.deadline"
	case s.OnLoss == Shrink:
		return allRanks, "on_loss shrink"
	case s.Staleness < 0:
		return allRanks, "staleness -1"
	case s.Unpinned():
		return recomputed, "a staleness that is not pinned"
	case !s.Recompute:
		return recomputed, "recompute false"
	case s.Aggregate.Name() != "mean":
		return mean, "aggregate.rule " + s.Aggregate.Name()
	case s.Aggregate.Clip > 0:
		return mean, "aggregate.clip"
	case !s.Encoding.Push.KeepsValues() && s.Encoding.Push != BF16:
		return dense, fmt.Sprintf("encoding.push %s", s.Encoding.Push)
	case s.Model.Kind == "sparse":
		return dense, "model.kind sparse"
	case s.HasTables():
		return dense, "the section embeddings"
	}
	return "", ""
}
