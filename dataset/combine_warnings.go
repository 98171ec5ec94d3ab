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
	for _, group := range features {
		lines = append(lines, group.wordWarnings("words", func(c siteColumn) []string { return c.Levels })...)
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
	having := func(word string) string {
		return g.where(func(c siteColumn) bool {
			return slices.ContainsFunc(wordsOf(c), func(own string) bool { return c.wordKey(own) == c.wordKey(word) })
		}).paths()
	}
	if a, b := alike(all); a != b {
		lines = append(lines, fmt.Sprintf("%s has %.40q in %s, and %.40q in %s, which look alike and are different %s: %s", g[0].title(), a, having(a), b, having(b), what, advice))
	}
	return lines
}
