package workbook

import (
	"bytes"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// padFractions appends a zero to each number with a fraction in a sheet's XML. The row iterator of excelize reports no
// cell types, but it removes that zero when it formats a number, and so [number] can tell numbers from text.
func padFractions(sheet []byte) []byte {
	out := make([]byte, 0, len(sheet)+bytes.Count(sheet, []byte(".")))
	for {
		tags, rest, found := bytes.Cut(sheet, []byte("v>"))
		if !found {
			return append(out, sheet...)
		}
		after := bytes.TrimLeft(rest, "-.0123456789")
		value := rest[:len(rest)-len(after)]
		out = append(out, sheet[:len(sheet)-len(after)]...)
		isText := bytes.Contains(tags, []byte(`t="str"`)) // The value is the text that a formula gave.
		if !isText && bytes.Contains(value, []byte(".")) && bytes.HasPrefix(after, []byte("</")) {
			out = append(out, '0')
		}
		sheet = after
	}
}

// number returns the shortest text of a cell that stores a fraction or is formatted as a percentage. It reports false
// for all other cells. Whole numbers need no change, and may have more digits than a float64.
func number(stored, shown string) (text string, ok bool) {
	if stored == shown {
		return "", false
	}
	x, err := strconv.ParseFloat(stored, 64)
	if err != nil {
		return "", false
	}
	if strings.HasSuffix(shown, "%") {
		// Moving the decimal point is exact, whereas 0.07 × 100 is 7.000000000000001.
		percent, err := strconv.ParseFloat(strconv.FormatFloat(x, 'f', -1, 64)+"e2", 64)
		return strconv.FormatFloat(percent, 'f', -1, 64) + "%", err == nil
	}
	if _, err := strconv.ParseFloat(shown, 64); err != nil || !strings.ContainsAny(stored, ".eE") {
		return "", false
	}
	if size := math.Abs(x); size < 1e-9 || size >= 1e21 {
		return strconv.FormatFloat(x, 'G', -1, 64), true
	}
	return strconv.FormatFloat(x, 'f', -1, 64), true
}

// threeDecimals matches, in a sheet's XML, a number such as 1.234, whose point could pass for a thousands separator.
var threeDecimals = regexp.MustCompile(`v>-?[1-9]\d{0,2}\.\d{3}</`)

// markDecimals rewrites numbers such as 1.234 as 1.2340, for jobs and models of releases up to 0.3.0. Otherwise, if
// the column also has text such as "2,5", package dataset could take the point for a thousands separator.
func markDecimals(sheet []byte) []byte {
	return threeDecimals.ReplaceAllFunc(sheet, func(m []byte) []byte {
		return slices.Concat(m[:len(m)-2], []byte("0</"))
	})
}
