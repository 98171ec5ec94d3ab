package dataset

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// minAmounts is the number of different values that whole amounts must exceed. Data sets with 100 classes are common.
const minAmounts = 100

var (
	// nameWord matches each word of a name such as product_id, productID or ZipCode.
	nameWord = regexp.MustCompile(`\p{Lu}{2,}s\b|\p{Lu}?\p{Ll}+|\p{Lu}+`)
	// capitalsBeforeWord matches the place where a name such as IDNumber has to be divided.
	capitalsBeforeWord = regexp.MustCompile(`(\p{Lu})(\p{Lu}\p{Ll}{2})`)
	// codeWord matches the words that name a column of codes. Few words may precede "id", because of "paid" and "bid".
	codeWord = regexp.MustCompile(`^((user|item|product|customer|store|class|label|category)?ids?|identifiers?|zips?|postal|skus?|` +
		`.*(codes?|class|classes|labels?|category|categories))$`)
	// numberingWord matches a word that may follow a [codeWord], as in class_index.
	numberingWord = regexp.MustCompile(`(?i)^(number|num|no|nr|index|idx)$`)
)

// namesCodes reports whether a column's name says that its numbers are codes.
func namesCodes(name string) bool {
	return slices.ContainsFunc(wordsOfName(name), func(word string) bool { return codeWord.MatchString(strings.ToLower(word)) })
}

// endsInClassWord is stricter than [namesCodes]: product_id and "class no" are codes, and class_size may be an amount.
func endsInClassWord(name string) bool {
	words := wordsOfName(name)
	if n := len(words); n > 1 && numberingWord.MatchString(words[n-1]) {
		words = words[:n-1]
	}
	return len(words) > 0 && codeWord.MatchString(strings.ToLower(words[len(words)-1]))
}

func wordsOfName(name string) []string {
	return nameWord.FindAllString(capitalsBeforeWord.ReplaceAllString(name, "$1 $2"), -1)
}

// hasLeadingZero reports whether a number is written like 007.
func hasLeadingZero(cell string) bool {
	digits := strings.TrimLeftFunc(cell, func(r rune) bool { return r != '.' && r != ',' && (r < '0' || r > '9') })
	return len(digits) > 1 && digits[0] == '0' && isDigit(digits[1])
}

// hasWholeAmounts reports whether the label holds whole numbers that look like prices or counts, and not like codes.
// Classes are usually numbered without a gap, and each has several rows. read is the verdict on the label as amounts.
func (v *survey) hasWholeAmounts(read *verdict) bool {
	c := &v.columns[v.label]
	if v.rules.AmountsAreClasses || read.kind != number || namesCodes(c.name) {
		return false
	}
	rows := map[float64]int{}
	for _, l := range c.levels {
		x, ok := read.numerals.parse(l.written, 64)
		if !ok {
			continue // The cell stands for nothing.
		}
		if x != math.Trunc(x) || hasLeadingZero(l.written) {
			return false
		}
		rows[x] += l.n
	}
	span, lengths, single := emptyRange(), map[int]bool{}, false
	for x, n := range rows {
		span.spread(x)
		lengths[len(strconv.FormatFloat(math.Abs(x), 'f', 0, 64))] = true
		single = single || n == 1
	}
	hasGap := span.hi-span.lo >= float64(len(rows))
	return len(rows) > minAmounts && hasGap && single && len(lengths) > 1
}

// checkClasses returns an error if the many numbers of a label may as well be amounts. They are classes if they are
// numbered from 0 or 1 almost without gaps and without a unit, or if the column's name or a leading zero marks them as
// codes. read is the verdict on the label as amounts.
func (s *Source) checkClasses(v *survey, read *verdict) error {
	c, title := &v.columns[v.label], v.title(v.label)
	if v.rules.UndecidedAreClasses || v.rules.AmountsAreClasses || read.kind != number || endsInClassWord(c.name) {
		return nil
	}
	values, span := map[float64]bool{}, emptyRange()
	for _, l := range c.levels {
		if x, ok := read.numerals.parse(l.written, 64); ok {
			if hasLeadingZero(l.written) {
				return nil
			}
			values[x] = true
			span.spread(x)
		}
	}
	numbered := (span.lo == 0 || span.lo == 1) && !span.fractions && c.unit == "" && 10*float64(len(values)) >= 9*(span.hi-span.lo+1)
	if len(values) <= fewLevels || numbered {
		return nil
	}
	return byTodaysRules{fmt.Errorf("%s has %d different numbers from %.12g to %.12g, which may be amounts or classes: data.regression=true predicts a number, and %s a class",
		title, len(values), span.lo, span.hi, columnSetting("words", s.Words, title))}
}

// classesAdvice says how a label that is read as whole amounts becomes classes. It is empty for other labels, if a
// schema has decided, and if the label has too many values for classes.
func (s *Source) classesAdvice(v *survey) string {
	c, amounts := &v.columns[v.label], v.numbersOrWords(v.label, true)
	if s.SchemaFile != "" || !v.hasWholeAmounts(&amounts) || tooManyWords(len(c.levels), c.numbers+c.words) {
		return ""
	}
	setting := columnSetting("words", s.Words, v.title(v.label))
	if s.Regression {
		setting += " without data.regression"
	}
	return fmt.Sprintf("if these are codes, %s gives classes", setting)
}

// bareWord matches a name that needs no quotes in a shell or in YAML.
var bareWord = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.-]*$`)
