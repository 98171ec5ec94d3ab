package aggregate

import (
	"slices"

	"tributary/internal/base/vec"
	"tributary/layout"
	"tributary/optim"
)

// Bundles holds the weights of a mean in two levels: first within each bundle of consecutive ranks, and then over the
// bundles. The weights within a bundle depend only on its own ranks, so a worker that serves all of them gets the same
// bits as a shard. Bundles may consist of equal parts, whose means are then taken first, as a third level.
type Bundles struct {
	Within []Step // Within has a step for each bundle that has any weight. Its rows are the bundle's contributions.
	Over   Step   // Over has a row for each element of Within.
	// Parts is empty unless bundles have parts. It then divides each element of Within, whose own weights are unused.
	Parts []Bundles
}

// Weigh groups the contributions, which must be in rank order, into bundles of size ranks and computes their weights.
// by is one of [Bys].
func (b *Bundles) Weigh(by string, size int, contributions []Meta) {
	b.Within = b.Within[:0]
	b.Parts = b.Parts[:0]
	var totals []Meta
	for rest := contributions; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].Rank/size == rest[0].Rank/size {
			n++
		}
		within := meanOf(by, rest[:n])
		rest = rest[n:]
		if within.Idle {
			continue
		}
		var total Meta
		for _, mass := range within.Own {
			total.Examples += mass
		}
		b.Within = append(b.Within, within)
		totals = append(totals, total)
	}
	b.Over = meanOf(ByExamples, totals)
}

// WeighInParts is like [Bundles.Weigh] for bundles that consist of the given number of parts. 0 means 1.
func (b *Bundles) WeighInParts(by string, size, parts int, contributions []Meta) {
	b.Weigh(by, size, contributions)
	if parts <= 1 {
		return
	}
	for i := range b.Within {
		var inner Bundles
		inner.Weigh(by, size/parts, b.Within[i].Rows)
		b.Parts = append(b.Parts, inner)
	}
}

// meanOf returns a step with the weights of the contributions' mean.
func meanOf(by string, contributions []Meta) Step {
	var k Step
	k.Begin(&Spec{By: by}, 0, 0, contributions, nil)
	k.average()
	return k
}

// BundleMean takes one level of the mean of [Bundles] for a part of tensor t. k is that level's step, and rows has the
// values of k.Rows, or nil for those that are missing. The values of a buffer are combined by [Merge].
func BundleMean[T optim.Float](t *layout.Tensor, k *Step, rows [][]T, out []T) {
	if t.Buffer {
		clear(out)
		Merge(t.Merge, &Spec{}, k, rows, out)
		return
	}
	vec.Combine(out, rows, k.Weights)
}

// inBundles returns the mean of the current step's rows, level by level.
func (r *Runner[T]) inBundles(rows [][]T) []T {
	var bundles Bundles
	bundles.WeighInParts(r.spec.By, r.o.Bundle, r.o.BundleParts, r.k.Rows)
	return r.meanOver(&bundles, rows)
}

// meanOver returns the mean over b, which holds the step's bundles or the parts of one bundle.
func (r *Runner[T]) meanOver(b *Bundles, rows [][]T) []T {
	var means [][]T
	for i := range b.Within {
		if len(b.Parts) > 0 {
			means = append(means, r.meanOver(&b.Parts[i], rows))
			continue
		}
		within := &b.Within[i]
		first := slices.IndexFunc(r.k.Rows, func(m Meta) bool { return m.Rank == within.Rows[0].Rank })
		means = append(means, r.bundleMean(within, rows[first:first+within.M]))
	}
	return r.bundleMean(&b.Over, means)
}

// bundleMean applies [BundleMean] to all tensors of the model.
func (r *Runner[T]) bundleMean(k *Step, rows [][]T) []T {
	out := make([]T, r.l.P)
	parts := make([][]T, len(rows))
	for _, t := range r.l.Tensors {
		for i, row := range rows {
			parts[i] = row[t.Offset : t.Offset+t.Len]
		}
		BundleMean(&t, k, parts, out[t.Offset:t.Offset+t.Len])
	}
	return out
}
