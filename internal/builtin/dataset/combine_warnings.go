package dataset

import (
	"fmt"
	"slices"
)

// combiningWarnings returns a line for each sign of a mistake in sites that can be combined. None of them is a reason to
// refuse: two sites may have equal schemas, and sites that are divided by their label share no class.
func combiningWarnings(sites []*SiteSchema, labels columnGroup, features []columnGroup) []string {
	lines := repeatedSites(sites)
	lines = append(lines, labels.wordWarnings("classes", func(c siteColumn) []string { return c.site.Schema.Classes })...)
	lines = append(lines, labels.counted().rangeWarnings()...)
	for _, group := range features {
		lines = append(lines, group.wordWarnings("words", func(c siteColumn) []string { return c.Levels })...)
		lines = append(lines, group.counted().rangeWarnings()...)
	}
	for i, line := range lines {
		lines[i] = Printable(line)
	}
	return lines
}

// repeatedSites warns of schemas whose rows may count twice. The sites are sorted by their content.
func repeatedSites(sites []*SiteSchema) (lines []string) {
	rows := 0
	for _, s := range sites {
		rows += s.Rows()
	}
	for i, s := range sites {
		switch {
		case i > 0 && s.equals(sites[i-1]):
			lines = append(lines, fmt.Sprintf("%s and %s are identical: if they describe the same site, name only one, or its rows count twice", sites[i-1].Path, s.Path))
		case len(sites) > 2 && 2*s.Rows() == rows:
			lines = append(lines, fmt.Sprintf("%s has exactly as many rows as the others together: if it describes their rows, leave it out, or they count twice", s.Path))
		case len(sites) > 1 && s.counts.Sites > 1:
			lines = append(lines, fmt.Sprintf("%s already combines %d sites: name none of them beside it, or their rows count twice", s.Path, s.counts.Sites))
		}
	}
	return lines
}

// wordWarnings warns if the sites may write the same classes or words of a column in different ways.
func (g columnGroup) wordWarnings(what string, wordsOf func(siteColumn) []string) (lines []string) {
	const advice = "if they mean the same, write them alike in all files, and write those schemas again"
	all := g.words(wordsOf)
	numbers := g.where(func(c siteColumn) bool { return len(wordsOf(c)) > 0 && len(nonNumbers(wordsOf(c))) == 0 })
	words := g.where(func(c siteColumn) bool { return 2*len(nonNumbers(wordsOf(c))) > len(wordsOf(c)) }) // 1, 2 and 3+ go with numbers.
	if len(numbers) > 0 && len(words) > 0 {
		lines = append(lines, fmt.Sprintf("%s has numbers (%s) in %s, and words (%s) in %s, which gives %d different %s: %s", g[0].title(),
			firstWords(numbers.words(wordsOf)), numbers.paths(), firstWords(nonNumbers(words.words(wordsOf))), words.paths(), len(all), what, advice))
	}
	if a, b := g.disjoint(all, wordsOf); a != nil && lines == nil {
		lines = append(lines, fmt.Sprintf("%s has %s in %s, and %s in %s, so these sites share no %s: %s", g[0].title(),
			firstWords(wordsOf(*a)), a.site.Path, firstWords(wordsOf(*b)), b.site.Path, what, advice))
	}
	a, b := alike(all)
	if a == b { // With data.words, nothing has merged 01034 and the 1034 that a spreadsheet makes of it.
		a, b = firstPair(all, codeKey)
	}
	if a != b {
		lines = append(lines, fmt.Sprintf("%s has %.40q in %s, and %.40q in %s, which look alike and are different %s: %s", g[0].title(), a, g.having(a, wordsOf), b, g.having(b, wordsOf), what, advice))
	}
	return lines
}

// disjoint returns a site with several words of which no other site has any, and another site with words. One word
// alone proves nothing, since it may name the site or its only class.
func (g columnGroup) disjoint(all []string, wordsOf func(siteColumn) []string) (a, b *siteColumn) {
	g = g.where(func(c siteColumn) bool { return len(wordsOf(c)) > 0 })
	known, sitesOf := g.spellings(all), make([]map[int]bool, len(all))
	for i, c := range g {
		for _, word := range wordsOf(c) {
			k, _ := known.find(word)
			if sitesOf[k] == nil {
				sitesOf[k] = map[int]bool{}
			}
			sitesOf[k][i] = true
		}
	}
	isShared := func(word string) bool {
		k, _ := known.find(word)
		return len(sitesOf[k]) > 1
	}
	for i, c := range g {
		if len(g) > 1 && len(wordsOf(c)) > 1 && !slices.ContainsFunc(wordsOf(c), isShared) {
			return &g[i], &g[(i+1)%len(g)]
		}
	}
	return nil, nil
}

// rangeWarnings warns if the middle of one site's numbers lies far outside the range of another's, as it does with
// grams and kilograms. Sites may well cover different times, so dates do not count.
func (g columnGroup) rangeWarnings() []string {
	const far, enoughRows = 5, 10 // The distance is a multiple of the range's width, which few rows understate.
	span := func(c siteColumn) (lo, hi float64) { return c.Base + float64(c.Min), c.Base + float64(c.Max) }
	g = g.where(func(c siteColumn) bool { return c.Levels == nil && c.Min < c.Max && c.numerals(numerals{}).Date == "" })
	for _, a := range g.where(func(c siteColumn) bool { return c.counts.Values >= enoughRows }) {
		lo, hi := span(a)
		for _, b := range g {
			otherLo, otherHi := span(b)
			middle := b.Base + b.Center // A label has its mean there.
			if len(b.Mean) > 0 {
				middle = b.Base + float64(b.Mean[0])
			}
			if margin := far * (hi - lo); middle < lo-margin || middle > hi+margin {
				return []string{fmt.Sprintf("%s ranges from %.5g to %.5g in %s, and from %.5g to %.5g in %s, which lie far apart: "+
					"if the units differ, use one in all files, and write those schemas again", a.title(), lo, hi, a.site.Path, otherLo, otherHi, b.site.Path)}
			}
		}
	}
	return nil
}
