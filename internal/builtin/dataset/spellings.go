package dataset

import (
	"cmp"

	"tributary/internal/base/reading"
)

// spellings finds the words of a schema. An exact match wins. Then come the words that look the same, and last those
// that differ in their capitals or, among codes, in leading zeros.
type spellings struct {
	written map[string]int
	key     func(word string) string // key is nil if there is no such last step.
	byKey   map[string]int
	codes   bool // All words are whole numbers.
	// alike has the words under their [alikeKey], unless it is known whether such differences count in the column.
	alike map[string]string
}

// index returns the spellings of words. With mergeAlike, all that look alike are one word.
func index(words []string, mergeAlike bool, rules reading.Rules) *spellings {
	s := &spellings{written: make(map[string]int, len(words)), byKey: map[string]int{}}
	for i, w := range words {
		s.written[fold(w)] = i
		if truth, ok := boolean(w); ok {
			s.written[truth] = i
		}
	}
	for i, w := range words { // models of earlier releases may have both
		s.written[w] = i
	}
	switch {
	case !rules.CodesAreAmounts && areCodes(words):
		s.codes, s.key = true, codeKey
	case mergeAlike:
		s.key = alikeKey
	case rules.SpellingsApart || findAlikePair(words).found():
		return s
	default:
		s.alike, s.key = map[string]string{}, func(word string) string { return usualSpelling(fold(word)) }
		for _, w := range words {
			s.alike[alikeKey(w)] = w
		}
	}
	for i, w := range words {
		s.byKey[s.key(w)] = i
	}
	return s
}

func (s *spellings) has(word string) bool {
	_, ok := s.written[word]
	return ok
}

func (s *spellings) find(word string) (i int, ok bool) {
	if i, ok = s.written[word]; ok {
		return i, true
	}
	truth, _ := boolean(word)
	if i, ok = s.written[cmp.Or(truth, fold(word))]; ok || s.key == nil {
		return i, ok
	}
	i, ok = s.byKey[s.key(word)]
	return i, ok
}

// lacks reports whether a cell is missing in a column with these words. In a column of text, NA may be a word.
func (s *spellings) lacks(cell string) bool {
	return (isMissing(cell) || s.codes && isNothing(cell)) && !s.has(cell)
}

// mayBe returns the word that a cell which [spellings.find] does not know may stand for, such as M for m, or "".
func (s *spellings) mayBe(cell string) string { return s.alike[alikeKey(cell)] }
