package dataset

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// These are the values of [Source.Missing], which selects how missing cells are handled.
const (
	MissingError = "error" // a missing cell is an error; this is the default
	MissingMean  = "mean"  // they count as the mean of the column in the training part
	MissingDrop  = "drop"  // their rows are left out
)

// schema settles what becomes of each column, and notes it in sum. All that
// stands in the way is in the error, a line each.
func (s *Source) schema(v *survey, sum *Summary) (*Schema, error) {
	out := &Schema{Format: "csv", Header: v.header, Cells: len(v.columns), Filled: s.Missing == MissingMean,
		Label: Column{Name: v.columns[v.label].name, At: v.label}}
	if !v.rules.IgnoresTypes { // Earlier versions stored none.
		out.Reading = v.rules.Version()
	}
	var errs []error
	if err := s.markColumns(v); err != nil {
		errs = append(errs, err)
	}
	verdicts, unsettled := make([]verdict, len(v.columns)), make([]error, len(v.columns))
	for i := range verdicts {
		verdicts[i] = v.decide(i)
		if note := v.columns[i].unifyBooleans(); note != nil {
			verdicts[i].made = append(verdicts[i].made, *note)
		}
		if unsettled[i] = s.settleSpellings(v, i, &verdicts[i]); unsettled[i] == nil && i != v.label {
			unsettled[i] = s.settleCodes(v, i, &verdicts[i])
		}
	}
	if v.rows == 0 {
		return nil, errors.New("no rows below the header")
	}
	classes, labelErr := s.decideLabel(v, &verdicts[v.label])
	out.Classes = classes
	out.Regression = classes == nil && labelErr == nil
	ignored, err := v.matching("data.ignore", s.Ignore)
	if err != nil {
		errs = append(errs, err)
	}
	owner, err := s.owner(v)
	if err != nil {
		errs = append(errs, err)
	}
	reserved, wrong := s.named(v)
	errs = append(errs, wrong...)
	var wordy, holes []string         // columns that need a word from the user
	useless := slices.Clone(s.Ignore) // One setting leaves out all columns with too many words or codes.
	gaps, lacking := v.gaps, 0        // Rows with a gap in any column, and missing cells in the used ones.
	for i := range v.columns {
		c, read := &v.columns[i], &verdicts[i]
		kind, skip := "numbers", ""
		column := Column{Name: c.name, At: i, Alike: c.alike && read.kind == word}
		switch {
		case c.nested > 0 && (i == v.label || i == owner):
			errs = append(errs, fmt.Errorf("%s %s%s", v.title(i), nestedColumn, v.oneObjectAdvice()))
			if i == v.label {
				return nil, errors.Join(append(errs, v.pairsError())...)
			}
		case i == v.label:
			kind = "label"
			if out.Regression {
				column.Base = c.base()
			}
		case i == owner:
			skip = "data.client"
		case slices.ContainsFunc(reserved, func(n named) bool { return n.at == i }):
			skip = "data.columns"
		case ignored[i]:
			skip = "data.ignore"
		case read.kind == missing:
			skip = "empty"
		case c.isIndex() && isUnnamed(c.name):
			skip = "counts the rows; a name would keep it"
			sum.converted = append(sum.converted, v.title(i)+" is left out: it is an index that counts the rows")
		case v.isFrameIndex(c):
			if skip = "the index of a data frame; a name would keep it"; c.storedIndex {
				skip = "the index of a data frame; reset_index() would keep it"
			}
			sum.converted = append(sum.converted, v.title(i)+" is left out: it is the index of a data frame")
		case c.nested > 0:
			kind = "nested"
			errs = append(errs, fmt.Errorf("%s %s, or leave it out with data.ignore", v.title(i), nestedColumn))
		case read.refusal != "":
			kind = "dates"
			errs = append(errs, fmt.Errorf("%s %s, or leave the column out with data.ignore", v.title(i), read.refusal))
		case read.numerals.Date != "":
			kind, column.Base = "dates", read.valueRange.base()
		case read.codes != nil:
			kind, column.Levels = "words", read.codes
		case read.kind == number:
			if column.Base = c.base(); column.Base != 0 {
				read.made = append(read.made, Decision{c.samples[0], "its distance from " + strconv.FormatFloat(column.Base, 'f', -1, 64), "the column has more digits than a float32"})
			}
		case c.slips(c.words):
			errs = append(errs, fmt.Errorf("%s %s", v.title(i), c.slip()))
		case c.levels == nil && read.open != "":
			errs = append(errs, fmt.Errorf("%s: %s", v.title(i), read.open))
		case c.levels == nil && (c.onlyHuge() || c.strangers() > 0 && c.numbers > c.strangers()):
			errs = append(errs, fmt.Errorf("%s %s", v.title(i), c.slip()))
		case c.levels == nil && c.united > 0 && c.strangers() == 0:
			errs = append(errs, fmt.Errorf("%s has numbers with different units, such as %q: write them in one unit, or leave the column out with data.ignore", v.title(i), c.first))
		case c.levels == nil && c.longText:
			kind = "text"
			errs = append(errs, fmt.Errorf("%s has text of more than %d bytes in a cell, and the built-in models read numbers and words: leave it out with data.ignore",
				v.title(i), maxWord))
		case c.levels == nil && c.hasNumbersAsText():
			kind = "words"
			errs = append(errs, fmt.Errorf("%s is stored as text and has more than %d different words: store it as numbers if these are amounts, or leave it out with data.ignore",
				v.title(i), maxLevels))
		case c.levels == nil:
			kind = "words"
			wordy, useless = append(wordy, v.title(i)), append(useless, v.title(i))
		default:
			kind = "words"
			column.Levels = names(c.levels)
			slices.Sort(column.Levels)
		}
		lacks := c.missing
		if read.kind == number {
			lacks += c.nothing + c.dates.missing
		}
		used := skip == ""
		if used && lacks > 0 {
			hole := fmt.Sprintf("%s %d", v.title(i), lacks)
			if lacks > c.missing {
				gaps = v.gaps + v.perhaps
				hole += fmt.Sprintf(" (%q among numbers is none)", cmp.Or(c.none, noDate))
			}
			holes = append(holes, hole)
			lacking += lacks
		}
		if used || skip == "data.client" || skip == "data.columns" {
			if err := checkComputed(v.uncomputed, i, v.firstLine, v.title(i)); err != nil {
				errs = append(errs, err)
			}
		}
		if used && unsettled[i] != nil {
			errs = append(errs, unsettled[i])
			if read.kind == number {
				useless = append(useless, v.title(i))
			}
		}
		if used {
			column.Written = read.written()
			errs = append(errs, s.doubts(v, i, read, sum)...)
			if a, b := alike(names(c.levels)); a != b && read.kind == word && unsettled[i] == nil {
				sum.Notes = append(sum.Notes, alikeNote(v.title(i), a, b))
			}
		} else {
			kind, read.made = "left out", nil
		}
		if s.partial && (used || skip == "empty") {
			sum.counts = append(sum.counts, v.columnCounts(i, read))
		}
		if i == v.label {
			out.Label = column
		} else if used {
			out.Columns = append(out.Columns, column)
			if c.padded != "" && read.kind == number && read.codes == nil && !c.amounts {
				sum.Notes = append(sum.Notes, fmt.Sprintf("%s is read as amounts, although %q looks like a code: if it is one, name the column in data.words", v.title(i), c.padded))
			}
			if c.isIndex() {
				sum.Notes = append(sum.Notes, v.title(i)+" counts the rows: if it means nothing, leave it out with data.ignore")
			} else if i == 0 && v.header && isUnnamed(c.name) {
				sum.Notes = append(sum.Notes, v.title(i)+" has no name and is used: if it is an index, leave it out with data.ignore")
			}
		}
		sum.Columns = append(sum.Columns, ColumnSummary{Name: v.title(i), Kind: kind, Why: skip, Features: len(column.Levels), Missing: lacks, Values: c.samples, Decisions: read.made})
	}
	if len(wordy) > 0 {
		errs = append(errs, fmt.Errorf("more than %d different words in %s: leave out what does not help with data.ignore, as in --set 'data.ignore=%s'", maxLevels, list(wordy, 20), yamlList(useless)))
	}
	if len(holes) > 0 && (s.Missing == "" || s.Missing == MissingError) {
		errs = append(errs, fmt.Errorf("%d rows lack cells, by column: %s; data.missing: mean fills them, drop leaves their rows out", min(gaps, lacking), list(holes, 20)))
	}
	if len(out.Columns) == 0 && len(errs) == 0 {
		errs = append(errs, errors.New("no columns are left to learn from"))
	}
	if labelErr != nil {
		errs = append(errs, labelErr)
	} else {
		sum.LabelDoubt = Printable(v.labelDoubt(out))
	}
	if out.Regression {
		sum.classesAdvice = s.classesAdvice(v)
	}
	if len(errs) > 0 {
		errs = append(errs, v.pairsError())
	}
	return out, errors.Join(errs...)
}

// nestedColumn completes a sentence that starts with the name of a column.
const nestedColumn = "has lists, objects or binary data, and the built-in models read a number or a word in each cell: make columns of its parts"

// oneObjectAdvice is for a JSON file that wraps its rows in one object, which is read as a single row.
func (v *survey) oneObjectAdvice() string {
	if v.rows > 1 {
		return ""
	}
	return "; the file has one row only: " + writeRecords
}

// pairsAdvice says what to do with a data frame that has the columns of preference pairs. It is empty for other data frames.
func pairsAdvice(names []string) string {
	if !slices.Contains(names, "chosen") || !slices.Contains(names, "rejected") {
		return ""
	}
	return "; " + pairsOfText
}

const pairsOfText = "chosen and rejected look like preference pairs, and the built-in models do not read text: " +
	"train on them from PyTorch, as docs/research/preferences.md describes"

// pairsError is the further line of a refusal if the data frame has preference pairs.
func (v *survey) pairsError() error {
	if pairsAdvice(v.titles()) == "" {
		return nil
	}
	return errors.New(pairsOfText)
}

// yamlList writes names as a job file takes them.
func yamlList(names []string) string {
	out := make([]string, len(names))
	for i, name := range names {
		if out[i] = name; !plainWord.MatchString(name) {
			out[i] = strconv.Quote(name)
		}
	}
	return "[" + strings.Join(out, ", ") + "]"
}

var plainWord = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_. -]*$`)

func (v *survey) titles() (names []string) {
	for i := range v.columns {
		names = append(names, v.title(i))
	}
	return names
}

// isIndex reports whether a column counts the rows.
func (c *column) isIndex() bool { return c.counts && c.numbers >= 10 }

// strangers is how many words stand among numbers.
func (c *column) strangers() int { return c.words - c.odd - c.nothing }

// slips reports whether a column is numeric except for the given number of stray words.
func (c *column) slips(words int) bool {
	return c.strangers() > 0 && c.words+c.numbers >= 10*words && c.manyLevels()
}

// fewLevels is the number of different cells that may be meant as categories, as in a count with "3+" for the rest.
const fewLevels = 20

// manyLevels reports whether a column has too many different cells to be meant as categories.
func (c *column) manyLevels() bool { return c.levels == nil || len(c.levels) > fewLevels }

// onlyHuge reports whether nothing but infinities and very large numbers keep a column from being one of numbers.
func (c *column) onlyHuge() bool { return c.huge > 0 && c.huge == c.words-c.nothing }

func (c *column) slip() string {
	if c.onlyHuge() {
		return fmt.Sprintf("has %d cells that are infinite or too large for a float32, the first in line %d: %q; make them missing, in pandas with "+
			"replace([numpy.inf, -numpy.inf], numpy.nan), or leave the column out with data.ignore", c.huge, c.hugeLine, c.firstHuge)
	}
	return fmt.Sprintf("has numbers, but for %d cells, the first in line %d: %q; fix them, or leave the column out with data.ignore", c.strangers(), c.wordLine, c.word)
}

// doubts are the problems with the words and numbers of a column that is used.
// What is most likely wrong, but can be read, becomes a note.
func (s *Source) doubts(v *survey, i int, read *verdict, sum *Summary) (errs []error) {
	c := &v.columns[i]
	if read.open != "" {
		sum.Open = append(sum.Open, fmt.Sprintf("%s: %s", v.title(i), read.open))
	}
	if read.kind != word {
		return nil
	}
	line := 0
	for word, l := range c.levels {
		if s.Encoding != "" && strings.ContainsRune(word, utf8.RuneError) && (line == 0 || l.line < line) {
			line = l.line
		}
	}
	if line > 0 {
		errs = append(errs, fmt.Errorf("%s: line %d has bytes that are no characters in %s: name the encoding in which the file was saved", v.title(i), line, s.Encoding))
	}
	apart := 0
	for _, l := range c.levels {
		if l.mixed && apart == 0 {
			read.made = append(read.made, Decision{l.written, strconv.Quote(l.name()), "it is written in several ways that look the same"})
		}
		if l.name() != fold(l.written) {
			apart++
		}
	}
	if apart > 0 {
		sum.Notes = append(sum.Notes, fmt.Sprintf("%d words of %s have accents or spaces of another kind than usual (Unicode NFC): they keep them, so that a file with the usual ones is another", apart, v.title(i)))
	}
	words := names(c.levels)
	if i == v.label || c.slips(c.words) {
		return errs
	}
	if c.slips(c.strangers()) { // once None and its like do not count
		sum.Open = append(sum.Open, fmt.Sprintf("%s %s", v.title(i), c.slip()))
	}
	if c.manyLevels() && 10*len(words) >= 9*(c.numbers+c.words) {
		sum.Notes = append(sum.Notes, v.title(i)+" has another word in nearly every row, and each is a feature: if it means nothing, leave it out with data.ignore")
	}
	if c.numbers+c.odd >= c.strangers() && len(words) > 0 && c.word != "" {
		sum.Notes = append(sum.Notes, fmt.Sprintf("%s is read as words, since %q is no number", v.title(i), c.word))
	}
	return errs
}

// classes are the different labels in ascending order, by number if all are
// numbers.
func (v *survey) classes(read *verdict) ([]string, error) {
	c, title := &v.columns[v.label], v.title(v.label)
	known := c.numbers + c.words
	if read.kind == number {
		known -= c.nothing
	}
	if known == 0 {
		return nil, fmt.Errorf("%s, which is to be predicted, is empty: name another with data.label", title)
	}
	seen, fractions := map[string]bool{}, false
	for _, l := range c.levels {
		name := l.name()
		if read.kind == number {
			x, ok := read.numerals.parse(name, 64)
			if !ok {
				continue // what stands for nothing
			}
			fractions = fractions || x != math.Trunc(x)
		}
		if c.text == notText {
			name = read.numerals.label(name)
		}
		seen[name] = true
	}
	n := len(seen)
	if read.kind == number && (c.levels == nil || known >= 10 && (3*n > known || n > 20 && fractions)) {
		return nil, fmt.Errorf("%s %w, with %s different numbers in %d rows: set data.regression=true, or name a column of classes with data.label", title, errContinuous, count(n, c.levels == nil), known)
	}
	if c.levels == nil && c.longText {
		return nil, fmt.Errorf("%s has text of more than %d bytes in a cell, too long for a class: name the column to predict with data.label", title, maxWord)
	}
	if c.levels == nil || tooManyWords(n, known) {
		advice := "name the column to predict with data.label"
		if c.word != "" && c.numbers+c.odd > c.strangers() {
			advice += fmt.Sprintf(", or for a regression correct %q in line %d, which is no number", c.word, c.wordLine)
		}
		return nil, fmt.Errorf("%s has %s different words in %d rows, %w: %s", title, count(n, c.levels == nil), known, errManyWords, advice)
	}
	if n < 2 && !v.partial {
		return nil, oneLabel(title)
	}
	return sortLabels(seen, &read.numerals), nil
}

// ErrOneLabel is part of the error for a table whose rows all have the same label. [Source.SiteSchema] accepts that.
var ErrOneLabel = errors.New("has one value only")

func oneLabel(title string) error {
	return fmt.Errorf("%s %w, and a job needs several: add rows with others, or name another column to predict with data.label", title, ErrOneLabel)
}

// tooManyWords reports whether a label with n different words in the given number of rows cannot be meant as classes.
func tooManyWords(n, rows int) bool { return rows >= 10 && 3*n > 2*rows }

func count(n int, over bool) string {
	if over {
		return fmt.Sprintf("more than %d", maxClasses)
	}
	return fmt.Sprint(n)
}

func sortLabels(seen map[string]bool, n *numerals) []string {
	numeric := true
	labels := make([]string, 0, len(seen))
	for l := range seen {
		labels = append(labels, l)
		_, ok := n.parse(l, 64)
		numeric = numeric && ok
	}
	slices.SortFunc(labels, func(a, b string) int {
		if !numeric {
			return strings.Compare(a, b)
		}
		x, _ := n.parse(a, 64)
		y, _ := n.parse(b, 64)
		return cmp.Or(cmp.Compare(x, y), strings.Compare(a, b))
	})
	return labels
}
