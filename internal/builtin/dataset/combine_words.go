package dataset

import (
	"fmt"
	"slices"

	"tributary/internal/base/reading"
)

// declared reports whether data.words names the column at all sites.
func (g columnGroup) declared() bool {
	return len(g) > 0 && !slices.ContainsFunc(g, func(c siteColumn) bool { return !c.counts.Declared })
}

// alike reports whether data.alike names the column at some site.
func (g columnGroup) alike() bool {
	return slices.ContainsFunc(g, func(c siteColumn) bool { return c.Alike })
}

// pool returns the words of all sites as a file with all their rows would give them, and the two spellings
// that such a file would leave open.
func (g columnGroup) pool(wordsOf func(siteColumn) []string) (words []string, open alikePair) {
	pooled, codes := column{levels: map[string]*level{}}, !g.declared()
	for _, c := range g {
		for _, word := range wordsOf(c) {
			key := new(survey).key(word)
			if l := pooled.levels[key]; l != nil {
				l.mixed = l.mixed || l.written != word
			} else {
				pooled.levels[key] = &level{written: word}
			}
		}
		codes = codes && (len(wordsOf(c)) == 0 || areCodes(wordsOf(c)))
	}
	pooled.unifyBooleans()
	if _, open = pooled.mergeSpellings(g.alike()); codes {
		pooled.mergeLevels(codeKey)
	}
	return slices.Sorted(slices.Values(names(pooled.levels))), open
}

// words returns the sorted words of all sites.
func (g columnGroup) words(wordsOf func(siteColumn) []string) []string {
	words, _ := g.pool(wordsOf)
	return words
}

// spellings finds each site's words among the words of all.
func (g columnGroup) spellings(words []string) *spellings {
	return index(words, g.alike(), reading.Rules{})
}

// checkSpellings returns an error if the user has to decide whether two spellings are one word.
func (g columnGroup) checkSpellings(wordsOf func(siteColumn) []string) error {
	_, open := g.pool(wordsOf)
	if !open.found() || g.declared() {
		return nil
	}
	return fmt.Errorf("%s has %.40q in %s, and %.40q in %s, which look alike: write all schemas with --words %[6]q to keep them apart, or with --alike %[6]q for one word",
		g[0].title(), open.a, g.having(open.a, wordsOf), open.b, g.having(open.b, wordsOf), g[0].pattern())
}

// having lists the files of the sites that have a word.
func (g columnGroup) having(word string, wordsOf func(siteColumn) []string) string {
	return g.where(func(c siteColumn) bool {
		return slices.ContainsFunc(wordsOf(c), func(own string) bool { return fold(own) == fold(word) })
	}).paths()
}

// shares returns the share of each of the words among the cells of all sites.
func (g columnGroup) shares(words []string) []float32 {
	cells, total, all := make([]float64, len(words)), 0.0, g.spellings(words)
	for _, c := range g {
		total += float64(c.counts.Values)
		for i, word := range c.Levels {
			if k, ok := all.find(word); ok {
				cells[k] += float64(float64(c.Mean[i]) * float64(c.counts.Values))
			}
		}
	}
	shares := make([]float32, len(words))
	for i := range words {
		shares[i] = float32(cells[i] / max(1, total))
	}
	return shares
}
