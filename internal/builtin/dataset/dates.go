package dataset

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// The values of [Notation.Date]. A date is read as seconds since 1970-01-01 UTC, and a time of day as seconds since midnight.
const (
	datesUnambiguous = "ymd" // The year comes first or the month is a word, so that the column has no order of day and month.
	datesDayFirst    = "dmy"
	datesMonthFirst  = "mdy"
	timesOfDay       = "time"
)

// parsedDate is a cell that holds a date, a date with a time, or a time of day.
type parsedDate struct {
	dayFirst, monthFirst float64 // The value in each order of day and month. It is NaN if there is no such date.
	timeOnly             bool
}

func (d parsedDate) ambiguous() bool {
	return !math.IsNaN(d.dayFirst) && !math.IsNaN(d.monthFirst) && d.dayFirst != d.monthFirst
}

// readDate returns the value of a cell in a column with the given [Notation.Date].
func readDate(cell, notation string) (float64, bool) {
	d, ok := parseDate(cell)
	if !ok || d.timeOnly != (notation == timesOfDay) || notation == datesUnambiguous && d.ambiguous() {
		return 0, false
	}
	x := d.dayFirst
	if notation == datesMonthFirst || notation == datesUnambiguous && math.IsNaN(x) {
		x = d.monthFirst
	}
	return x, !math.IsNaN(x)
}

// whyNoDate explains why readDate refuses a cell.
func whyNoDate(cell, notation string) string {
	switch d, ok := parseDate(cell); {
	case notation == timesOfDay:
		return "is not a time of day, such as 14:30"
	case ok && d.ambiguous():
		return bothReadings(d) + ", and the training data do not tell: write dates as YYYY-MM-DD"
	case ok && !d.timeOnly:
		return "has another order of day and month than the training data: write dates as YYYY-MM-DD"
	case isDigits(strings.TrimPrefix(cell, "-")):
		return `is a number, and the training data have dates: write dates as YYYY-MM-DD, in pandas with to_json(…, date_format="iso")`
	}
	return "is not a date, such as 2024-01-31"
}

func bothReadings(d parsedDate) string {
	const layout = "2 January 2006"
	return fmt.Sprintf("may be %s or %s", asTime(d.dayFirst).Format(layout), asTime(d.monthFirst).Format(layout))
}

func asTime(seconds float64) time.Time { return time.Unix(int64(math.Floor(seconds)), 0).UTC() }

// parseDate reads the notations that programs and spreadsheets write. It does not use time.Parse, which would have to try dozens of layouts
// on every cell.
func parseDate(cell string) (d parsedDate, ok bool) {
	if len(cell) < 4 || len(cell) > 64 {
		return d, false
	}
	seconds := 0.0
	if start := strings.IndexByte(cell, ':'); start >= 0 {
		for start > 0 && isDigit(cell[start-1]) {
			start--
		}
		if seconds, ok = parseTime(cell[start:]); !ok {
			return d, false
		}
		if start == 0 {
			return parsedDate{dayFirst: seconds, monthFirst: seconds, timeOnly: true}, true
		}
		if cell[start-1] != ' ' && cell[start-1] != 'T' {
			return d, false
		}
		cell = strings.TrimRight(cell[:start-1], " ,")
	}
	d.dayFirst, d.monthFirst = parseDay(cell)
	d.dayFirst, d.monthFirst = d.dayFirst+seconds, d.monthFirst+seconds
	return d, !math.IsNaN(d.dayFirst) || !math.IsNaN(d.monthFirst)
}

// parseDay returns the start of a day in both orders of day and month.
func parseDay(text string) (dayFirst, monthFirst float64) {
	none := math.NaN()
	if name, rest, ok := strings.Cut(text, " "); ok && isWeekday(strings.TrimSuffix(name, ",")) {
		text = rest
	}
	var f [3]string
	n, start, separator, mixed := 0, 0, byte(0), false
	for i := 0; i <= len(text); i++ {
		if i < len(text) {
			c := text[i]
			if c != '-' && c != '/' && c != '.' && c != ',' && c != ' ' {
				continue
			}
			mixed, separator = mixed || separator != 0 && c != separator, c
		}
		if i > start {
			if n == len(f) {
				return none, none
			}
			f[n] = text[start:i]
			n++
		}
		start = i + 1
	}
	numeric := n > 1 && isDigit(f[0][0]) && isDigit(f[1][0])
	x := none
	switch {
	case n < 2, !isDigit(text[len(text)-1]), !numeric && !isDigit(f[n-1][0]), numeric && (mixed || separator == ',' || separator == ' ' || !isDigit(text[0])):
	case n == 2 && numeric && separator == '-' && len(f[0]) == 4 && len(f[1]) == 2: // 2024-01
		x = midnight(yearOf(f[0]), smallNumber(f[1]), 1)
	case n == 2 && !numeric && len(f[1]) == 4: // Jan 2024
		x = midnight(yearOf(f[1]), monthOf(f[0]), 1)
	case n == 2:
	case numeric && len(f[0]) == 4: // 2024-01-31
		x = midnight(yearOf(f[0]), smallNumber(f[1]), smallNumber(f[2]))
	case numeric && len(f[2]) == 2 && (separator == '-' || separator == '.' && len(f[0])+len(f[1]) < 4): // 10-11-12 is a code, and 1.2.10 a version.
	case numeric: // 31/01/2024
		year, a, b := yearOf(f[2]), smallNumber(f[0]), smallNumber(f[1])
		return midnight(year, b, a), midnight(year, a, b)
	case !isDigit(f[0][0]): // Jan 31, 2024
		x = midnight(yearOf(f[2]), monthOf(f[0]), smallNumber(f[1]))
	case len(f[0]) == 4: // 2024-Jan-31
		x = midnight(yearOf(f[0]), monthOf(f[1]), smallNumber(f[2]))
	default: // 31-Jan-24
		x = midnight(yearOf(f[2]), monthOf(f[1]), smallNumber(f[0]))
	}
	return x, x
}

// midnight returns the start of a day, or NaN if the calendar has no such day.
func midnight(year, month, day int) float64 {
	if year < 0 || month < 1 || month > 12 || day < 1 {
		return math.NaN()
	}
	t := time.Date(year, time.Month(month), day, 0, 0, 0, 0, time.UTC)
	if day > 28 && t.Day() != day {
		return math.NaN()
	}
	return float64(t.Unix())
}

// parseTime reads h:mm with optional seconds, AM or PM, and time zone. It returns seconds since midnight UTC.
func parseTime(text string) (seconds float64, ok bool) {
	h, rest, _ := strings.Cut(text, ":")
	if len(rest) < 2 {
		return 0, false
	}
	hour, minute := smallNumber(h), smallNumber(rest[:2])
	if rest = rest[2:]; strings.HasPrefix(rest, ":") {
		end := 1
		for end < len(rest) && (isDigit(rest[end]) || rest[end] == '.') {
			end++
		}
		var err error
		if seconds, err = strconv.ParseFloat(rest[1:end], 64); err != nil || end < 3 || seconds >= 61 {
			return 0, false
		}
		rest = rest[end:]
	}
	const spaces = " \u00a0\u202f"
	if rest = strings.TrimLeft(rest, spaces); len(rest) >= 2 && (strings.EqualFold(rest[:2], "am") || strings.EqualFold(rest[:2], "pm")) {
		if hour < 1 || hour > 12 {
			return 0, false
		}
		if hour %= 12; rest[0] == 'p' || rest[0] == 'P' {
			hour += 12
		}
		rest = strings.TrimLeft(rest[2:], spaces)
	}
	offset, ok := zoneOffset(rest)
	return seconds + float64(3600*hour+60*minute-offset), ok && hour >= 0 && hour < 24 && minute >= 0 && minute < 60
}

// zoneOffset returns how many seconds a time zone is ahead of UTC. A time without a zone counts as UTC.
func zoneOffset(zone string) (int, bool) {
	if zone == "" || zone == "Z" || zone == "UTC" || zone == "GMT" {
		return 0, true
	}
	if len(zone) < 3 || zone[0] != '+' && zone[0] != '-' {
		return 0, false
	}
	hours, minutes := smallNumber(zone[1:3]), 0
	if len(zone) > 3 {
		minutes = smallNumber(strings.TrimPrefix(zone[3:], ":"))
	}
	offset := 3600*hours + 60*minutes
	if zone[0] == '-' {
		offset = -offset
	}
	return offset, hours >= 0 && hours <= 14 && minutes >= 0 && minutes < 60
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

// smallNumber reads one or two digits. It returns -1 for anything else.
func smallNumber(s string) int {
	switch {
	case len(s) == 1 && isDigit(s[0]):
		return int(s[0] - '0')
	case len(s) == 2 && isDigit(s[0]) && isDigit(s[1]):
		return int(s[0]-'0')*10 + int(s[1]-'0')
	}
	return -1
}

// yearOf reads a year of four digits, or one of two digits between 1969 and 2068. It returns -1 for anything else.
func yearOf(s string) int {
	if len(s) != 2 && len(s) != 4 {
		return -1
	}
	century, year := smallNumber(s[:len(s)-2]), smallNumber(s[len(s)-2:])
	switch {
	case year < 0, len(s) == 4 && century < 10:
		return -1
	case len(s) == 4:
		return 100*century + year
	case year < 69:
		return 2000 + year
	}
	return 1900 + year
}

// monthOf reads the English name of a month, or its first three or more letters. It returns -1 for anything else.
func monthOf(s string) int {
	for m := time.January; m <= time.December; m++ {
		if abbreviates(s, m.String()) {
			return int(m)
		}
	}
	return -1
}

func isWeekday(s string) bool {
	for d := time.Sunday; d <= time.Saturday; d++ {
		if abbreviates(s, d.String()) {
			return true
		}
	}
	return false
}

func abbreviates(s, name string) bool {
	return len(s) >= 3 && len(s) <= len(name) && strings.EqualFold(s, name[:len(s)])
}

// noDate is the text that pandas writes for a missing date.
const noDate = "NaT"

// dateSurvey holds the first pass's findings about the dates in a column.
type dateSurvey struct {
	dates, times, missing int
	others                int // The words that are neither dates nor times.
	other                 string
	otherLine             int
	first, ambiguous      string
	dayFirst, monthFirst  dateOrder
}

// dateOrder holds the range of a column's dates when they are read with one order of day and month.
type dateOrder struct {
	proof string // The first cell that is a date in this order only.
	valueRange
}

// note adds a cell that is no number. It stops parsing once the column is clearly one of words.
func (s *dateSurvey) note(cell string, line int) {
	const patience = 20
	if s.others > s.dates+s.times+patience {
		s.others++
		return
	}
	if cell == noDate {
		s.missing++
		return
	}
	d, ok := parseDate(cell)
	if !ok {
		if s.others++; s.others == 1 {
			s.other, s.otherLine = strings.Clone(cell[:min(len(cell), maxWord)]), line
		}
		return
	}
	if s.dates+s.times == 0 {
		s.first, s.dayFirst.valueRange, s.monthFirst.valueRange = strings.Clone(cell), emptyRange(), emptyRange()
	}
	if d.timeOnly {
		s.times++
	} else {
		s.dates++
	}
	s.dayFirst.note(cell, d.dayFirst, d.monthFirst)
	s.monthFirst.note(cell, d.monthFirst, d.dayFirst)
	if d.ambiguous() {
		keep(&s.ambiguous, cell)
	}
}

func (o *dateOrder) note(cell string, x, otherOrder float64) {
	if math.IsNaN(x) {
		return
	}
	o.spread(x)
	if math.IsNaN(otherOrder) {
		keep(&o.proof, cell)
	}
}

// decideDates returns the verdict on a column that holds dates or times of day, and reports whether it is such a column.
func (c *column) decideDates() (verdict, bool) {
	s := &c.dates
	n, strangers := s.dates+s.times, s.others+c.numbers
	if n == 0 || s.dates > 0 && s.times > 0 || strangers > 0 && (n < 9*strangers || !c.manyLevels()) {
		return verdict{}, false
	}
	out := verdict{kind: number, valueRange: s.dayFirst.valueRange}
	example, why := s.first, "the column has dates, which become one number each"
	switch day, month := s.dayFirst.proof, s.monthFirst.proof; {
	case s.times > 0:
		out.numerals.Date, why = timesOfDay, "the column has times of day, which become one number each"
	case day != "" && month != "":
		out.numerals.Date = datesUnambiguous
		out.refusal = fmt.Sprintf("has dates in two orders: %q has the day first and %q the month; write them as YYYY-MM-DD", day, month)
	case day != "":
		out.numerals.Date, why = datesDayFirst, fmt.Sprintf("%q has the day first, and dates become one number each", day)
	case month != "":
		out.numerals.Date, why = datesMonthFirst, fmt.Sprintf("%q has the month first, and dates become one number each", month)
		out.valueRange = s.monthFirst.valueRange
	default:
		out.numerals.Date = datesUnambiguous
		if d, ok := parseDate(s.ambiguous); ok {
			out.refusal = fmt.Sprintf("has dates such as %q, which %s, and no cell tells the order: write them as YYYY-MM-DD", s.ambiguous, bothReadings(d))
		}
	}
	switch {
	case s.others > 0:
		out.refusal = fmt.Sprintf("has dates, but for %d cells, the first in line %d: %q; fix them", strangers, s.otherLine, s.other)
	case strangers > 0:
		out.refusal = fmt.Sprintf("has dates, but %d cells are plain numbers: write them as YYYY-MM-DD", strangers)
	}
	if x, ok := readDate(example, out.numerals.Date); ok && out.refusal == "" {
		as := strings.TrimSuffix(asTime(x).Format("2 January 2006 15:04:05 UTC"), " 00:00:00 UTC")
		if s.times > 0 {
			as = fmt.Sprintf("%v seconds after midnight", x)
		}
		out.made = []Decision{{Cell: example, As: as, Why: why}}
	}
	return out, true
}
