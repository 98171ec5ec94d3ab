package dataset

import (
	"math"
	"strings"
)

// notationChoice is one of the two ways to read a cell such as 1.400 or 03/04/2024.
type notationChoice int8

const (
	noChoice   notationChoice = -1
	pointMark  notationChoice = 0 // These two are indexes into marks.
	commaMark  notationChoice = 1
	dayFirst   notationChoice = 0
	monthFirst notationChoice = 1
)

// eitherMark reads numbers with a decimal point or a decimal comma.
var eitherMark = numerals{comma: true}

// evidence holds what the cells of one column prove about the notation of a file.
type evidence struct {
	dates  bool      // The question is the order of day and month, and not the decimal mark.
	proofs [2]string // The first cell that proves each choice.
	words  bool      // The column has words, so its numbers prove nothing.
	spelling
}

// see notes a cell that a person or a program has written as text, and reports whether it proves something new.
func (e *evidence) see(cell string) bool {
	before := e.proofs
	switch {
	case e.words || isMissing(cell) || isNothing(cell):
	case e.dates:
		if d, ok := parseDate(cell); ok && math.IsNaN(d.monthFirst) {
			keep(&e.proofs[dayFirst], cell)
		} else if ok && math.IsNaN(d.dayFirst) {
			keep(&e.proofs[monthFirst], cell)
		}
	default:
		if _, ok := eitherMark.parse(cell, 64); ok {
			e.spelling.see(cell)
		} else if _, ok := e.seeOdd(cell, &eitherMark); !ok {
			e.words, e.proofs = true, [2]string{}
			break
		}
		for k := range e.proofs { // A separator between thousands proves the other mark.
			if e.marks[k].decimal != "" || strings.Contains(e.groups, marks[1-k:2-k]) {
				keep(&e.proofs[k], cell)
			}
		}
	}
	return e.proofs != before
}

// openMark returns the mark in a number such as 1.400, which may be a decimal mark or stand between thousands.
func openMark(number string) notationChoice {
	digits := strings.TrimLeft(number, "+-")
	at := len(digits) - 4
	if at < 1 || at > 3 || digits[0] == '0' || !isDigits(digits[:at]) || !isDigits(digits[at+1:]) {
		return noChoice
	}
	return notationChoice(strings.IndexByte(marks, digits[at]))
}

// markOfSeparator returns the decimal mark that goes with a CSV file's separator.
func markOfSeparator(separator rune) notationChoice {
	switch separator {
	case ',':
		return pointMark
	case ';':
		return commaMark
	}
	return noChoice
}

// choice returns the decimal mark or the order of day and month that n has.
func (n Notation) choice() notationChoice {
	switch {
	case n.Date == datesDayFirst:
		return dayFirst
	case n.Date == datesMonthFirst:
		return monthFirst
	case n.Date != "":
		return noChoice
	case n.Comma:
		return commaMark
	}
	return pointMark
}
