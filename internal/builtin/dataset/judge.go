package dataset

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// notationJudge decides how the numbers and dates in a file of new rows are read. The training's notation holds unless
// the file contradicts it. A cell that proves another one is followed, and a mere hint leads to a refusal.
//
// A stream is judged by its rows so far. A file is looked through once, when its first ambiguous cell needs that.
type notationJudge struct {
	r       *Reader
	columns []judgedColumn // The columns of the schema that hold numbers or dates.
	unused  []evidence     // The file's columns that the model does not read. They may hold anything, so they only hint.
	stored  []bool         // The cells of the current row that the file stores as numbers, by their place in training.

	separator     rune // It is 0 unless the file is CSV.
	sameSeparator bool // The training data had that separator too.
	complete      bool // The evidence covers the whole file.
	onlyLooks     bool // The judge collects the evidence for another one.
	changed       bool // The current row has added to the evidence.
	takesUnits    bool // A column may have a unit that it did not have in training.
}

// judgedColumn is a column of the schema with the evidence in the file.
type judgedColumn struct {
	*Column
	evidence
	numerals *numerals // It belongs to the encoder.
	trained  Notation
	applied  notationChoice // The choice by which an ambiguous cell has been read.
	first    string         // That cell.
	noted    bool           // A note says that the column is not read as in training.
}

// startJudging gives r a judge, unless it reads a stored job's own file. The caller sets the result for each row.
func (r *Reader) startJudging(s *Schema, unused int) (stored []bool) {
	j := &notationJudge{r: r, unused: make([]evidence, unused), stored: make([]bool, s.Cells)}
	if r.isCSV {
		j.separator, j.sameSeparator = r.separator, s.Separator == string(r.separator)
	}
	add := func(c *Column, n *numerals) {
		if c.Levels == nil && n.Date != timesOfDay {
			j.columns = append(j.columns, judgedColumn{Column: c, numerals: n, trained: n.Notation, applied: noChoice, evidence: evidence{dates: n.Date != ""}})
		}
	}
	for i := range s.Columns {
		add(&s.Columns[i], &r.enc.columns[i].numerals)
	}
	if s.Regression {
		add(&s.Label, &r.enc.label)
	}
	if !r.from.Rules.TrustsSchemaNotation {
		r.judge = j
	}
	return j.stored
}

// collects reports whether the judge looks at each row as it comes.
func (j *notationJudge) collects() bool { return j.onlyLooks || j.r.again == nil }

func (j *notationJudge) seeUnused(i int, cell string) {
	if j.collects() && j.unused[i].see(narrowNumber(cell)) {
		j.changed = true
	}
}

// settle rewrites the cells of a row that the training's notation would misread or refuse.
func (j *notationJudge) settle(row []string, line int) error {
	for i := range j.columns {
		c := &j.columns[i]
		row[c.At] = narrowNumber(row[c.At]) // The reader has not done that for a model of an earlier release.
		if j.collects() && !j.stored[c.At] && c.evidence.see(row[c.At]) {
			j.changed = true
		}
	}
	if j.onlyLooks {
		return nil
	}
	for i := range j.columns {
		c := &j.columns[i]
		var err error
		if j.changed && c.applied != noChoice {
			_, err = j.choose(c, c.first)
		}
		if err == nil && c.dates {
			err = j.settleDate(c, row[c.At])
		} else if err == nil {
			row[c.At], err = j.settleNumber(c, row[c.At])
		}
		if err != nil {
			return fmt.Errorf("line %d, %s: %w", line, c.title(), err)
		}
	}
	j.changed = false
	return nil
}

// lookAhead collects the evidence of the whole file, if that is possible. Reading the rows reports any error later.
func (j *notationJudge) lookAhead() {
	if j.complete || j.r.again == nil {
		return
	}
	j.complete = true
	other, err := j.r.again()
	if err != nil || other.judge == nil || len(other.judge.unused) != len(j.unused) {
		return
	}
	other.judge.onlyLooks = true
	for x := make([]float32, len(j.r.features)); err == nil; {
		_, err = other.next(x)
	}
	for i := range j.columns {
		j.columns[i].evidence = other.judge.columns[i].evidence
	}
	j.unused = other.judge.unused
}

// settleDate makes the encoder read a date in the file's order of day and month.
func (j *notationJudge) settleDate(c *judgedColumn, cell string) error {
	d, ok := parseDate(cell)
	if !ok || d.dayFirst == d.monthFirst {
		return nil
	}
	order, err := j.choose(c, cell)
	if order != noChoice {
		c.numerals.Date = [2]string{datesDayFirst, datesMonthFirst}[order]
	}
	return err
}

// settleNumber returns a text that the training's notation reads as the number which the cell has in the file.
func (j *notationJudge) settleNumber(c *judgedColumn, cell string) (string, error) {
	isPercent := c.trained.Unit == "%"
	if !isPercent && (j.stored[c.At] || isPlain(cell)) {
		return cell, nil
	}
	value, unit := splitUnit(cell)
	if unit == "" {
		value = cell
	} else if unit != c.trained.Unit && !j.takesUnit(c, unit) {
		return cell, nil // The encoder refuses it.
	}
	asTrained, ok := c.numerals.parse(cell, 64)
	x, known := asTrained, ok
	if mark := openMark(value); mark != noChoice && !j.stored[c.At] {
		decimal, err := j.choose(c, cell)
		if err != nil {
			return cell, err
		}
		if x, known = eitherMark.parse(value, 64); mark != decimal {
			x = math.Round(1000 * x)
		}
	} else if !ok { // The cell itself shows its notation.
		if x, known = eitherMark.parse(value, 64); !known {
			x, known = new(spelling).seeOdd(value, &eitherMark)
		}
	}
	switch {
	case known && isPercent && unit == "" && x != 0 && math.Abs(x) <= 1:
		return cell, fmt.Errorf("%v may be %[1]v%% or %.12g%%, because the training data have percentages: write it with a %% sign", x, 100*x)
	case !known || ok && x == asTrained:
		return cell, nil
	}
	number := strconv.FormatFloat(x, 'f', -1, 64)
	j.note(c, fmt.Sprintf("%.40q is read as %s, in another notation than that of the training data", cell, number))
	if isPercent {
		return c.inNotation(number) + unit, nil
	}
	return c.inNotation(number), nil
}

// isPlain reports whether a cell is a number that every notation reads alike, such as 12 or 0.5.
func isPlain(cell string) bool {
	whole, fraction, _ := strings.Cut(strings.TrimPrefix(cell, "-"), ".")
	return isDigits(whole) && isDigits(fraction) && (len(fraction) != 3 || openMark(cell) == noChoice)
}

// takesUnit reports whether a unit that the training data did not have is dropped from all cells of a column.
func (j *notationJudge) takesUnit(c *judgedColumn, unit string) bool {
	if !j.takesUnits || c.trained.Unit != "" || unit == "%" { // 44% may stand for 44 or for 0.44.
		return false
	}
	j.lookAhead()
	return !c.units
}

func (j *notationJudge) note(c *judgedColumn, text string) {
	if !c.noted {
		c.noted, j.r.Notes = true, append(j.r.Notes, Printable(c.title()+": "+text))
	}
}

// choose decides how an ambiguous cell is read. The result is noChoice only for dates, if nothing tells their order.
func (j *notationJudge) choose(c *judgedColumn, cell string) (notationChoice, error) {
	if c.applied != noChoice && !j.changed {
		return c.applied, nil
	}
	choice, doubt := j.weigh(c, cell)
	if doubt == "" && c.applied != noChoice && choice != c.applied {
		doubt = "an earlier row with it was read in a notation that this row contradicts"
	}
	if doubt == "" {
		if c.dates && choice != noChoice && choice != c.trained.choice() {
			j.note(c, fmt.Sprintf("dates such as %.40q have the %s first, as the file proves", cell, [2]string{"day", "month"}[choice]))
		}
		c.applied, c.first = choice, strings.Clone(cell)
		return choice, nil
	}
	if c.dates {
		return noChoice, fmt.Errorf("the order of day and month in %.40q is open, because %s: write dates as YYYY-MM-DD", cell, doubt)
	}
	return noChoice, fmt.Errorf("%.40q may have three decimals or a separator between thousands, and %s: %spoint or comma decides",
		cell, doubt, j.r.from.settings().decimal)
}

// weigh returns the choice that the evidence makes for a column, or says why it makes none.
func (j *notationJudge) weigh(c *judgedColumn, cell string) (_ notationChoice, doubt string) {
	switch decimal := j.r.from.Decimal; {
	case c.dates:
	case decimal == DecimalPoint:
		return pointMark, ""
	case decimal == DecimalComma:
		return commaMark, ""
	}
	j.lookAhead()
	trained, proofs := c.trained.choice(), c.proofs
	if proofs == [2]string{} {
		proofs = j.proofsBeside(c)
	}
	switch {
	case proofs[0] != "" && proofs[1] != "":
		return noChoice, fmt.Sprintf("the file has both %.40q and %.40q", proofs[0], proofs[1])
	case proofs[0] != "":
		return 0, ""
	case proofs[1] != "":
		return 1, ""
	case c.dates:
		return trained, ""
	}
	return j.weighHints(c, cell)
}

// proofsBeside returns what the other columns prove for c. One that is written as it was in training speaks for the
// training's notation of c, which may be another one.
func (j *notationJudge) proofsBeside(c *judgedColumn) (proofs [2]string) {
	for i := range j.columns {
		other := &j.columns[i]
		for k, cell := range other.proofs {
			choice := notationChoice(k)
			if choice == other.trained.choice() && c.trained.choice() != noChoice {
				choice = c.trained.choice()
			}
			if cell != "" && other.dates == c.dates {
				keep(&proofs[choice], cell)
			}
		}
	}
	return proofs
}

// weighHints is like weigh for a file in which no column of the model proves a decimal mark.
func (j *notationJudge) weighHints(c *judgedColumn, cell string) (_ notationChoice, doubt string) {
	trained, confirmed := c.trained.choice(), false
	for i := range j.unused {
		if against := j.unused[i].proofs[1-trained]; against != "" {
			return noChoice, fmt.Sprintf("%.40q in another column is not written like the training data", against)
		}
		confirmed = confirmed || j.unused[i].proofs[trained] != ""
	}
	if value, unit := splitUnit(cell); unit != "" {
		cell = value
	}
	mark, usual := openMark(cell), markOfSeparator(j.separator)
	isNew := mark != trained && c.trained.Group != marks[mark:mark+1] // The training data did not have this mark.
	switch {
	case confirmed:
	case isNew && usual != noChoice && (!j.sameSeparator || c.Written == nil):
		return usual, ""
	case isNew && c.Written == nil:
		return noChoice, "the training data had no commas in their numbers"
	case usual != noChoice && usual != trained && !j.sameSeparator:
		return noChoice, fmt.Sprintf("the file's separator, a %s, speaks against the training's decimal %s", separatorName(j.separator), [2]string{DecimalPoint, DecimalComma}[trained])
	}
	return trained, ""
}
