package dataset

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// spellingsPerWord is how many more spellings than words a survey keeps, since some of them may turn out to be one word.
const spellingsPerWord = 4

// usualSpelling returns the lower-case form of a folded word if it is written in lower case, capitalised or in upper case,
// and has three or more letters or is "no". It returns other words unchanged: in Aa and aa, capitals may be the point.
func usualSpelling(word string) string {
	lower, letters := caseless(word), 0
	var first, each strings.Builder // The word with a capital at its start, and at the start of each of its parts.
	inPart := false
	for _, r := range strings.ToLower(word) {
		capital := r
		if unicode.IsLetter(r) {
			if letters++; !inPart {
				capital = unicode.ToTitle(r)
			}
		}
		inPart = unicode.IsLetter(r)
		if each.WriteRune(capital); letters == 1 {
			r = capital
		}
		first.WriteRune(r)
	}
	usual := word == strings.ToLower(word) || word == strings.ToUpper(word) || word == first.String() || word == each.String()
	if usual && (letters >= 3 || lower == "no") {
		return lower
	}
	return word
}

// alikePair holds two words that look alike, and that may or may not be one word.
type alikePair struct{ a, b string }

func (p alikePair) found() bool { return p != alikePair{} }

// findAlikePair returns the first two of the words that look alike, and are not usual spellings of one word.
func findAlikePair(words []string) alikePair {
	seen := map[string]string{}
	for _, word := range slices.Sorted(slices.Values(words)) {
		form := alikeKey(word)
		if other, ok := seen[form]; ok && usualSpelling(fold(other)) != usualSpelling(fold(word)) {
			return alikePair{other, word}
		}
		seen[form] = word
	}
	return alikePair{}
}

// mergeSpellings makes one level of the usual spellings of each word or, with all, of all its spellings. If the column
// has an [alikePair], such differences may count in it, so it merges nothing and returns the pair.
func (c *column) mergeSpellings(all bool) (note *Decision, open alikePair) {
	key := alikeKey
	if !all {
		if open = findAlikePair(names(c.levels)); open.found() {
			return nil, open
		}
		key = func(word string) string { return usualSpelling(fold(word)) }
	}
	if cell, as := c.mergeLevels(key); cell != "" {
		note = &Decision{Cell: cell, As: strconv.Quote(as), Why: "they are spellings of one word"}
	}
	return note, alikePair{}
}

// mergeLevels joins the levels with the same key, and returns one spelling that it has replaced. The shortest spelling
// stays, and among those the one with the fewest capitals, whatever the order of the rows.
func (c *column) mergeLevels(key func(word string) string) (cell, as string) {
	byName := func(a, b string) int {
		a, b = c.levels[a].name(), c.levels[b].name()
		return cmp.Or(len(a)-len(b), strings.Compare(b, a))
	}
	kept := map[string]*level{}
	for _, k := range slices.SortedFunc(maps.Keys(c.levels), byName) {
		l := c.levels[k]
		into := kept[key(l.name())]
		if into == nil {
			kept[key(l.name())] = l
			continue
		}
		into.n, into.line = into.n+l.n, min(into.line, l.line)
		if delete(c.levels, k); cell == "" {
			cell, as = l.name(), into.name()
		}
	}
	return cell, as
}

// settleSpellings merges the spellings in column i, and returns an error if the user has to decide about them.
func (s *Source) settleSpellings(v *survey, i int, read *verdict) error {
	c := &v.columns[i]
	var open alikePair
	if !v.rules.SpellingsApart && read.kind == word {
		var note *Decision
		if note, open = c.mergeSpellings(c.alike); note != nil {
			read.made = append(read.made, *note)
		}
	}
	if len(c.levels) > c.max {
		c.levels = nil
	}
	if !open.found() || c.levels == nil || c.text == declaredText || s.SchemaFile != "" {
		return nil
	}
	return byTodaysRules{fmt.Errorf("%s has %.40q and %.40q, which look alike: %s keeps them apart, and %s makes them one word",
		v.title(i), open.a, open.b, columnSetting("words", s.Words, v.title(i)), columnSetting("alike", s.Alike, v.title(i)))}
}
