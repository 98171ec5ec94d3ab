package dataset

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// fold brings words that look the same to one form: accents as part of their
// letters, spaces that may not break a line as plain ones, nothing invisible.
func fold(word string) string {
	if isASCII(word) {
		return word
	}
	word = strings.Map(func(r rune) rune {
		switch {
		case unicode.Is(unicode.Zs, r):
			return ' '
		case r == '\u00ad' || r == '\u200b' || r == '\ufeff':
			return -1
		}
		return r
	}, word)
	return norm.NFC.String(strings.TrimSpace(word))
}

// boolean returns True or False for the spellings that pandas, JSON and spreadsheets have for them.
func boolean(word string) (truth string, ok bool) {
	switch word {
	case "True", "true", "TRUE":
		return "True", true
	case "False", "false", "FALSE":
		return "False", true
	}
	return "", false
}

// unifyBooleans gives true and false the spelling of pandas if a column has one of them in several ways. A column with one spelling of each
// keeps it, and so keeps its digest.
func (c *column) unifyBooleans() (note *Decision) {
	yes, no := c.levels["True"], c.levels["False"]
	if (yes == nil || !yes.mixed) && (no == nil || !no.mixed) {
		return nil
	}
	for truth, l := range map[string]*level{"True": yes, "False": no} {
		if l != nil {
			l.written, l.mixed = truth, false
		}
	}
	return &Decision{Cell: "TRUE", As: `"True"`, Why: "the column has true and false in several spellings, which are one value each"}
}

func isASCII(s string) bool {
	for i := range len(s) {
		if s[i] >= utf8.RuneSelf {
			return false
		}
	}
	return true
}

// level is a word of a column, in all its spellings.
type level struct {
	n        int
	written  string // as the file has it
	mixed    bool   // it has it in several ways
	ordinary bool   // see isOrdinary
	line     int    // where it stands first
}

// name is the word as the file has it or, if it has several spellings, the folded
// one.
func (l *level) name() string {
	if l.mixed {
		return fold(l.written)
	}
	return l.written
}

// alikeKey returns the form that words share if they differ in nothing but case, width, a last point or spaces.
func alikeKey(word string) string {
	key := strings.ReplaceAll(caseless(norm.NFKC.String(fold(word))), "ß", "ss") // The upper case of groß is GROSS.
	return cmp.Or(strings.TrimRight(strings.Join(strings.Fields(key), " "), "."), word)
}

// alike finds two words with the same [alikeKey].
func alike(words []string) (a, b string) { return firstPair(words, alikeKey) }

// firstPair finds two words with the same key.
func firstPair(words []string, keyOf func(word string) string) (a, b string) {
	seen := map[string]string{}
	for _, w := range slices.Sorted(slices.Values(words)) {
		key := keyOf(w)
		if before, ok := seen[key]; ok {
			return before, w
		}
		seen[key] = w
	}
	return "", ""
}

func names(levels map[string]*level) []string {
	out := make([]string, 0, len(levels))
	for l := range maps.Values(levels) {
		out = append(out, l.name())
	}
	return out
}
