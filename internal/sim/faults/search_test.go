package faults

import (
	"iter"
	"slices"
	"strings"
	"testing"
)

// commonFeatures are in every plan that a test draws with [featuresWith].
const commonFeatures = "silence encodings rounds store resubmission moves memory"

// featuresWith returns the common features and the named ones. Spaces separate the names.
func featuresWith(names string) []feature {
	wanted := strings.Fields(commonFeatures + " " + names)
	features := slices.DeleteFunc(slices.Clone(allFeatures), func(f feature) bool { return !slices.Contains(wanted, f.name) })
	if len(features) != len(wanted) {
		panic("an unknown or repeated feature in: " + names)
	}
	return features
}

// plansWith yields the first n plans from the seed first on for which has reports true. A nil function accepts all.
func plansWith(t *testing.T, first, n uint64, features []feature, has func(*Plan) bool) iter.Seq[Plan] {
	const maxGap = 100_000
	return func(yield func(Plan) bool) {
		for seed, last, left := first, first, n; left > 0; seed++ {
			if seed-last > maxGap {
				t.Fatalf("none of the %d seeds after %d has the wanted plan", maxGap, last)
			}
			p := drawPlan(seed, features)
			if has != nil && !has(&p) {
				continue
			}
			if !yield(p) {
				return
			}
			last = seed
			left--
		}
	}
}

// seedWith returns the first seed from first on whose plan satisfies has, and in whose run the wanted event happened.
// All runs up to that one must pass.
func seedWith(t *testing.T, first uint64, has func(*Plan) bool, happened func(Counts) bool) uint64 {
	t.Helper()
	const runs = 500
	for p := range plansWith(t, first, runs, allFeatures, has) {
		r := run(p, nil)
		if !r.OK {
			t.Fatalf("%s: %s", r.Replay, r.Fault)
		}
		if happened(r.Counts) {
			return p.Seed
		}
	}
	t.Fatalf("the wanted event happened in none of %d runs", runs)
	return 0
}
