package dataset

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// These are the values of [Source.Decimal], which sets the decimal mark of an ambiguous data frame.
const (
	DecimalPoint = "point"
	DecimalComma = "comma"
)

// Decision records how the ambiguous cells of a column are interpreted, with an example and the reason.
type Decision struct {
	Cell string `json:"cell"` // as the file has it
	As   string `json:"as"`
	Why  string `json:"why"`
}

func (d Decision) String() string {
	cell := strconv.Quote(d.Cell)
	if fold(d.Cell) != d.Cell { // what cannot be seen
		cell = strconv.QuoteToASCII(d.Cell)
	}
	return fmt.Sprintf("%s is read as %s: %s", cell, d.As, d.Why)
}

// spelling holds the evidence on how the numbers of a column are written.
type spelling struct {
	marks  [2]mark // point and comma
	groups string  // what stands between thousands for certain, each kind once
	group  string  // the first cell that says so
	unit   string
	united int    // cells with it
	first  string // of them
	units  bool   // there are several
	short  string // a whole number of up to three digits
	long   bool   // there are longer ones without a separator
}

// mark holds a column's evidence on whether a point or a comma is a decimal mark or a thousands separator.
type mark struct {
	decimal string // a cell where it is the decimal mark for certain, like 35.9
	open    string // a cell where it may stand between thousands, like 1.400
	zero    string // one that ends with 0, too: a program that writes 700 would write 1.4
}

const marks = ".,"

// see notes a number that has one point or comma at most.
func (s *spelling) see(cell string) {
	digits := cell
	if cell[0] == '-' || cell[0] == '+' {
		digits = cell[1:]
	}
	at, which := -1, 0
	for i := range len(digits) { // each cell comes here
		if c := digits[i]; c == marks[0] || c == marks[1] {
			if at = i; c == marks[1] {
				which = 1
			}
			break
		}
	}
	switch {
	case at < 0 && len(digits) > 3:
		s.long = true
	case at < 0:
		keep(&s.short, cell)
	case s.marks[which].decimal == "":
		m := &s.marks[which]
		if at < 1 || at > 3 || digits[0] == '0' || len(digits) != at+4 || !isDigits(digits[at+1:]) {
			keep(&m.decimal, cell)
			return
		}
		keep(&m.open, cell)
		if digits[len(digits)-1] == '0' {
			keep(&m.zero, cell)
		}
	}
}

func keep(to *string, cell string) {
	if *to == "" {
		*to = strings.Clone(cell)
	}
}

// seeOdd notes a cell that is no number as programs write it, and says whether it
// is one all the same: with a unit, or with separators between thousands.
func (s *spelling) seeOdd(cell string, plain *numerals) (v float64, ok bool) {
	if value, unit := splitUnit(cell); unit != "" {
		s.united++
		keep(&s.first, cell)
		s.units = s.units || s.unit != "" && s.unit != unit
		keep(&s.unit, unit)
		if v, ok := plain.parse(value, 64); ok {
			s.see(value)
			return v, true
		}
		cell = value
	}
	for _, group := range []string{".", ",", " ", "'"} {
		written, ok := ungroup(cell, group)
		if !ok {
			continue
		}
		v, err := strconv.ParseFloat(written, 64)
		if strings.Count(cell, group) == 1 && group == "," && !strings.Contains(written, ".") {
			s.see(cell)
			return v, err == nil
		}
		keep(&s.group, cell)
		if !strings.Contains(s.groups, group) {
			s.groups += group
		}
		if at := strings.LastIndexAny(cell, marks); at >= 0 && strings.Contains(written, ".") {
			keep(&s.marks[strings.IndexByte(marks, cell[at])].decimal, cell)
		}
		return v, err == nil
	}
	return 0, false
}

// verdict records the type of a column and how to read it. It is decided from the whole column and, if that is
// ambiguous, from the other columns.
type verdict struct {
	kind     cellKind // missing if it is empty
	numerals numerals
	// open says that the data frame does not tell how to read the column. The verdict is
	// the one of the first releases then, by which stored jobs go on.
	open string
	made []Decision
	// refusal says why the column cannot be used. It completes a sentence that starts with the column's name.
	refusal    string
	valueRange valueRange
	codes      []string // If it is not nil, the numbers are codes, and these are the words that they become.
}

// decide decides what column i holds. Dates in the label are names of classes.
func (v *survey) decide(i int) verdict {
	if !v.rules.DatesAreWords && i != v.label && v.columns[i].text != declaredText {
		if out, ok := v.columns[i].decideDates(); ok {
			return out
		}
	}
	return v.numbersOrWords(i, i != v.label)
}

// numbersOrWords decides what column i holds if dates count as words. Without amounts, numbers with a unit are words too.
func (v *survey) numbersOrWords(i int, amounts bool) verdict {
	c := &v.columns[i]
	out := verdict{kind: number, numerals: v.plain, valueRange: c.valueRange}
	odd := c.odd > 0
	switch {
	case c.numbers+c.words == 0:
		out.kind = missing
		return out
	case c.text != notText:
		out.kind, out.made = word, c.textDecision()
		return out
	case c.numbers+c.odd == 0 || c.words != c.odd+c.nothing, c.nothing > 0 && c.lo == c.hi,
		odd && (c.units || c.unit != "" && (c.numbers+c.odd != c.united || !amounts)):
		out.kind = word
		if c.commas > 0 && c.commas >= c.strangers() && v.separator == ',' && v.decimal == "" && amounts {
			out.open = fmt.Sprintf("%q may be a number or a word in a table with commas between the cells: data.decimal: comma or point decides", c.word)
		}
		return out
	}
	n, d, open := v.notation(i)
	out.numerals.Notation = n
	out.numerals.Unit = c.unit
	if open != "" && odd {
		out.kind, out.numerals = word, v.plain
	}
	out.open = open
	if d != nil {
		out.made = append(out.made, *d)
	}
	if c.unit != "" {
		out.made = append(out.made, Decision{Cell: c.first, As: "a number", Why: "all cells of the column have the unit " + c.unit})
	}
	if c.nothing > 0 {
		out.made = append(out.made, Decision{Cell: c.none, As: "a missing cell", Why: "the others are numbers"})
	}
	return out
}

// notation decides how the numbers of column i are written. open is set if the
// file does not tell.
func (v *survey) notation(i int) (n Notation, d *Decision, open string) {
	c := &v.columns[i].spelling
	point, comma := &c.marks[0], &c.marks[1]
	commas := v.plain.Comma || comma.decimal != "" && point.decimal == ""
	thousands := func(group, cell, why string) (Notation, *Decision, string) {
		n := Notation{Group: group, Comma: group == "." || group != "," && commas}
		as := v.plain
		as.Notation = n
		if value, unit := splitUnit(cell); unit != "" {
			cell = value
		}
		x, _ := as.parse(cell, 64)
		return n, &Decision{Cell: cell, As: strconv.FormatFloat(x, 'f', -1, 64), Why: why}, ""
	}
	if c.groups != "" {
		g := c.groups
		if len(g) > 1 || g == "." && point.decimal != "" || g == "," && comma.decimal != "" {
			return n, nil, fmt.Sprintf("%q and others have different separators between thousands", c.group)
		}
		return thousands(g, c.group, "a separator stands between thousands")
	}
	n.Comma = commas
	if c.marks == ([2]mark{}) && v.separator != ',' { // whole numbers: larger ones may come
		switch decimal, _ := v.decimalMark(i); decimal {
		case ",":
			return Notation{Comma: true, Group: "."}, nil, ""
		case ".":
			return Notation{Group: ","}, nil, ""
		}
	}
	for k, m := range c.marks {
		mark, other := marks[k:k+1], &c.marks[1-k]
		if m.open == "" || m.decimal != "" {
			continue
		}
		if other.decimal != "" {
			return thousands(mark, m.open, fmt.Sprintf("%q has the decimal mark", other.decimal))
		}
		decimal, why := v.decimalMark(i)
		switch {
		case decimal == mark:
		case decimal != "":
			return thousands(mark, m.open, why)
		case c.short != "" && !c.long && m.zero != "" && other.open == "":
			return thousands(mark, m.zero, fmt.Sprintf("%q has no decimals", c.short))
		default:
			group := strings.ReplaceAll(m.open, mark, "")
			return n, nil, fmt.Sprintf("%q may be %s or %s, and nothing in the file tells: data.decimal: point or comma decides", m.open, strings.Replace(m.open, mark, ".", 1), group)
		}
	}
	return n, nil, ""
}

// decimalMark is the decimal mark that the job, the separator and the other columns
// tell; empty if they do not.
func (v *survey) decimalMark(but int) (mark, why string) {
	switch {
	case v.decimal == DecimalComma:
		return ",", "data.decimal is comma"
	case v.decimal == DecimalPoint:
		return ".", "data.decimal is point"
	}
	if v.separator == ',' {
		return ".", "in a table with commas between the cells the decimal mark is a point"
	}
	var found [2]string // a column that says so
	for i := range v.columns {
		if i == but || v.columns[i].strangers() > 0 {
			continue
		}
		for k, m := range v.columns[i].marks {
			if m.decimal != "" && found[k] == "" {
				found[k] = fmt.Sprintf("%s has %q", v.title(i), m.decimal)
			}
		}
	}
	switch {
	case found[0] != "" && found[1] == "":
		return ".", found[0]
	case found[1] != "" && found[0] == "":
		return ",", found[1]
	case v.separator == ';' && found[0] == "":
		if v.columns[but].marks[1].open != "" {
			return ",", "in a table with semicolons between the cells the decimal mark is a comma"
		}
	}
	return "", ""
}

// base returns the offset to subtract from each number of a column before it becomes a float32, which has seven digits.
// It is 0 unless float32 would resolve the column's range into fewer than about 4,000 steps, which are enough for any
// model.
func (c *valueRange) base() float64 {
	const steps = 1 << 12
	top := float32(max(math.Abs(c.lo), math.Abs(c.hi)))
	if step := float64(math.Nextafter32(top, math.MaxFloat32)) - float64(top); !c.coarse || c.lo == c.hi || c.hi-c.lo >= steps*step {
		return 0
	}
	return c.lo
}

// written is the notation that travels with the model; nil if it is plain.
func (v *verdict) written() *Notation {
	if v.numerals.Notation == (Notation{}) || v.kind != number || v.codes != nil {
		return nil
	}
	n := v.numerals.Notation
	return &n
}
