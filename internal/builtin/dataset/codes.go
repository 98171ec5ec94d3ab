package dataset

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

var (
	// wholeNumber matches a code, also as a program writes it that holds the column as floats.
	wholeNumber = regexp.MustCompile(`^(?:\+|(-))?0*(\d+)(?:[.,]00?)?$`)
	// lastCodeWord matches the last word in the name of a feature that holds codes. Few words may precede "id", because of
	// "paid" and "lipid".
	lastCodeWord = regexp.MustCompile(`^((user|item|product|customer|store|class|label|category|patient|order|client|account)?id|.*zip|.*code)$`)
)

// codeValue returns a whole number without leading zeros, and reports whether the word is one. It keeps all digits.
func codeValue(word string) (string, bool) {
	m := wholeNumber.FindStringSubmatch(word)
	if m == nil {
		return word, false
	}
	return m[1] + m[2], true
}

// codeKey is [codeValue] for a word that need not be a number.
func codeKey(word string) string {
	value, _ := codeValue(word)
	return value
}

// areCodes reports whether all words are whole numbers, and no two have the same value.
func areCodes(words []string) bool {
	seen := map[string]bool{}
	for _, word := range words {
		value, ok := codeValue(word)
		if !ok || seen[value] {
			return false
		}
		seen[value] = true
	}
	return len(words) > 0
}

// endsInCodeWord reports whether a name ends in a word such as zip, code or id.
func endsInCodeWord(name string) bool {
	words := wordsOfName(name)
	return len(words) > 0 && strings.HasSuffix(name, words[len(words)-1]) && lastCodeWord.MatchString(strings.ToLower(words[len(words)-1]))
}

// settleCodes decides whether the numbers of feature i are codes. It then sets read.codes, or returns an error if they are
// too many for words, or if only the name speaks for codes.
func (s *Source) settleCodes(v *survey, i int, read *verdict) error {
	c, title := &v.columns[i], v.title(i)
	named := endsInCodeWord(c.name)
	if v.rules.CodesAreAmounts || s.SchemaFile != "" || c.amounts || read.kind != number || read.numerals.Date != "" ||
		c.unit != "" || !named && (c.padded == "" || c.fractions) {
		return nil
	}
	amounts := columnSetting("numbers", s.Numbers, title)
	if c.levels == nil && named {
		return byTodaysRules{fmt.Errorf("%s is named like a code, and has more than %d different numbers: %s leaves it out, and %s reads it as amounts",
			title, maxLevels, columnSetting("ignore", s.Ignore, title), amounts)}
	}
	var codes []string
	for _, word := range slices.DeleteFunc(slices.Sorted(slices.Values(names(c.levels))), isNothing) {
		value, ok := codeValue(word)
		if !ok && named { // It may be a diagnosis such as 250.10, which is not 250.1, or the inner diameter of a pipe.
			return byTodaysRules{fmt.Errorf("%s is named like a code, and has numbers such as %.40q: %s reads it as words, and %s as amounts",
				title, word, columnSetting("words", s.Words, title), amounts)}
		}
		if !ok {
			return nil
		}
		codes = append(codes, value)
	}
	if codes == nil {
		return nil
	}
	slices.Sort(codes)
	read.codes = slices.Compact(codes)
	cell, why := c.padded, "it has a leading zero"
	if cell == "" {
		cell, why = read.codes[0], "the column is named like a code"
	}
	read.made = append(read.made, Decision{Cell: cell, As: "a word", Why: fmt.Sprintf("%s; %s reads amounts", why, amounts)})
	return nil
}
