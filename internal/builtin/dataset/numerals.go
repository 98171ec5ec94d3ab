package dataset

import (
	"math"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// Notation is how the numbers of a column are written, where that is more than
// digits and a decimal point. It is decided from the whole column and travels with
// the model, which reads new rows in the same way.
type Notation struct {
	Comma bool   `json:"comma,omitempty"` // is the decimal mark
	Group string `json:"group,omitempty"` // what stands between thousands: . , ' or a space
	Unit  string `json:"unit,omitempty"`  // before or behind each number, as in $250 or 12 kg
	// Date is set if the cells are dates, which count as seconds since 1970 UTC: ymd, or dmy or mdy if the column has an order of day and
	// month. It is time for times of day, which count as seconds since midnight.
	Date string `json:"date,omitempty"`
}

// numerals reads the numbers of a column.
type numerals struct {
	comma bool // a comma may stand where others write a point
	Notation
}

// cellKind classifies the content of a cell.
type cellKind uint8

const (
	missing cellKind = iota
	number
	word
)

// parse reads a number from a cell without spaces around it.
func (n *numerals) parse(cell string, bits int) (float64, bool) {
	if n.Date != "" {
		return readDate(cell, n.Date)
	}
	if n.Unit != "" {
		if value, unit := splitUnit(cell); unit == n.Unit {
			cell = value
		}
	}
	if n.Group != "" {
		if plain, ok := ungroup(cell, n.Group); ok {
			cell = plain
		}
	}
	if cell == "" {
		return 0, false
	}
	if cell[0] > '9' { // saves most words the error below; no infinity either
		if cell[0] < utf8.RuneSelf {
			return 0, false
		}
		if cell = narrow(cell); cell == "" {
			return 0, false
		}
	}
	if (n.comma || n.Comma) && strings.Count(cell, ",") == 1 {
		cell = strings.Replace(cell, ",", ".", 1)
	}
	return parseFloat(cell, bits)
}

// narrow writes a number that begins with a true minus sign or a wide digit in
// ASCII. It is empty if cell begins otherwise.
func narrow(cell string) string {
	if r, _ := utf8.DecodeRuneInString(cell); r != '−' && (r < '０' || r > '９') && r != '－' {
		return ""
	}
	return strings.ReplaceAll(norm.NFKC.String(cell), "−", "-")
}

// narrowNumber returns a number with a true minus sign or wide digits in ASCII, so that its marks count like any others.
// It returns other cells unchanged.
func narrowNumber(cell string) string {
	if cell == "" || cell[0] < utf8.RuneSelf {
		return cell
	}
	if plain := narrow(cell); plain != "" && holds(plain, &eitherMark) == number {
		return plain
	}
	return cell
}

// read parses a cell of a numeric column. It returns the number, if there is one, rounded to a float of the given bit
// size, and the cell's kind.
func (n *numerals) read(cell string, bits int) (float64, cellKind) {
	v, ok := n.parse(cell, bits)
	switch {
	case ok:
		return v, number
	case isMissing(cell) || isNothing(cell) || n.Date != "" && cell == noDate:
		return 0, missing
	}
	return 0, word
}

// label brings "+1", "1" and "1.0" to one form and leaves other labels alone.
func (n *numerals) label(cell string) string {
	if v, ok := n.parse(cell, 64); ok && v == math.Trunc(v) && math.Abs(v) <= 1<<53 {
		return strconv.FormatInt(int64(v), 10)
	}
	return cell
}

// isMissing reports whether a cell is empty or a common marker for a missing value, such as NA, regardless of the
// column's type.
func isMissing(cell string) bool {
	switch len(cell) {
	case 0:
		return true
	case 1:
		return cell == "?"
	case 2, 3, 4:
		for _, s := range []string{"NA", "NaN", "N/A", "#N/A", "null"} {
			if strings.EqualFold(cell, s) {
				return true
			}
		}
	}
	return false
}

// isNothing reports whether a cell stands for nothing among numbers. Among words it
// is one of them: a class may be "-", and a drug "none".
func isNothing(cell string) bool {
	if len(cell) > 8 || cell == "" || cell[0] >= 'A' && cell[0] <= 'z' && cell[0]|0x20 != 'n' && cell[0] != '\\' { // Most words end here.
		return false
	}
	switch strings.ToLower(cell) {
	case "none", "-", "--", "–", "—", "−", ".", "<na>", "-nan", `\n`, "#na", "#null!", "#div/0!", "#value!", "#ref!", "#name?", "#num!":
		return true
	}
	return false
}

// isHuge reports whether a cell is an infinity, or a number beyond the range of a float32.
func isHuge(cell string) bool {
	x, _ := strconv.ParseFloat(cell, 64) // A number beyond the range of a float64 gives an infinity, and a word gives 0.
	return math.Abs(x) > math.MaxFloat32
}

// splitUnit cuts a number with a unit in two. The unit is a currency before the
// number, or a word without digits at its start, a sign of a currency or a percent
// sign behind it.
func splitUnit(cell string) (value, unit string) {
	sign := ""
	if rest, ok := strings.CutPrefix(cell, "-"); ok {
		sign, cell = "-", rest
	}
	digit := strings.IndexAny(cell, "0123456789")
	if digit < 0 {
		return "", ""
	}
	last := strings.LastIndexAny(cell, "0123456789") + 1
	if before := strings.TrimSpace(strings.TrimRight(cell[:digit], "-.,")); before != "" {
		if !isCurrency(before) || last != len(cell) {
			return "", ""
		}
		return sign + strings.TrimSpace(cell[len(before):]), before
	}
	for at, r := range cell { // digits, and what may stand between them
		if !(r >= '0' && r <= '9' || strings.ContainsRune("-.,'’", r) || unicode.IsSpace(r)) {
			if unit = cell[at:]; isUnit(unit) {
				return sign + strings.TrimSpace(cell[:at]), unit
			}
			break
		}
	}
	return "", ""
}

func isCurrency(s string) bool {
	r, n := utf8.DecodeRuneInString(s)
	if n == len(s) {
		return unicode.Is(unicode.Sc, r)
	}
	switch s {
	case "USD", "EUR", "GBP", "CHF", "JPY", "CNY", "INR", "AUD", "CAD", "US$", "A$", "C$", "R$", "Rs", "Rs.", "Fr.":
		return true
	}
	return false
}

func isUnit(s string) bool {
	r, _ := utf8.DecodeRuneInString(s)
	return len(s) <= 16 && (unicode.IsLetter(r) || unicode.Is(unicode.Sc, r) || strings.ContainsRune("%‰°\"″′", r)) && !strings.ContainsFunc(s, unicode.IsSpace)
}

// ungroup takes the separators from between thousands. They are a point, a comma,
// an apostrophe or a space; the last one has three digits behind it, each other one
// two or three.
func ungroup(cell, group string) (plain string, ok bool) {
	if isDigits(cell) {
		return "", false
	}
	whole, fraction, mark := cell, "", ""
	for _, m := range []string{",", "."} { // the decimal mark, if there is one
		if at := strings.LastIndex(cell, m); m != group && at >= 0 {
			whole, fraction, mark = cell[:at], cell[at+1:], "."
		}
	}
	digits := strings.TrimPrefix(strings.TrimPrefix(whole, "-"), "+")
	sign := whole[:len(whole)-len(digits)]
	if group == " " {
		digits = strings.Map(space, digits)
	} else if group == "'" {
		digits = strings.ReplaceAll(digits, "’", "'")
	}
	parts := strings.Split(digits, group)
	if len(parts) < 2 || parts[0] == "" || parts[0][0] == '0' {
		return "", false
	}
	for i, p := range parts {
		lakh := group == "," && i < len(parts)-1 && len(p) == 2 // as in 1,50,000
		if len(p) != 3 && !lakh && (i > 0 || len(p) > 3) || !isDigits(p) {
			return "", false
		}
	}
	if !isDigits(fraction) {
		return "", false
	}
	return sign + strings.Join(parts, "") + mark + fraction, true
}

// commaNumber reports whether a cell is digits with one comma among them: a number, or
// two choices of a list.
func commaNumber(cell string) bool {
	if strings.Count(cell, ",") != 1 {
		return false
	}
	if value, unit := splitUnit(cell); unit != "" {
		cell = value
	}
	before, after, _ := strings.Cut(strings.TrimPrefix(cell, "-"), ",")
	return before != "" && after != "" && isDigits(before) && isDigits(after)
}

func isDigits(s string) bool { return strings.Trim(s, "0123456789") == "" }

func space(r rune) rune {
	if unicode.IsSpace(r) {
		return ' '
	}
	return r
}
