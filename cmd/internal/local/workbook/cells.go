package workbook

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/xuri/excelize/v2"
)

// simplifyFormats gives all date cells one number format and, with percentages, all percent cells another. It removes
// the format of all other cells, because a format such as 0.0 would change the text that excelize returns for a number.
func simplifyFormats(f *excelize.File, percentages bool) {
	if f.Styles == nil || f.Styles.CellXfs == nil {
		return
	}
	custom := map[int]string{}
	if f.Styles.NumFmts != nil {
		for _, format := range f.Styles.NumFmts.NumFmt {
			custom[format.NumFmtID] = format.FormatCode
		}
	}
	f.Styles.NumFmts = nil
	percent, date, unknown := 9, 14, math.MaxInt32
	for i := range f.Styles.CellXfs.Xf {
		style := &f.Styles.CellXfs.Xf[i]
		switch id := style.NumFmtID; {
		case id != nil && isDateFormat(*id, custom):
			style.NumFmtID = &date
		case id != nil && percentages && isPercentFormat(*id, custom):
			style.NumFmtID = &percent
		default:
			style.NumFmtID = &unknown
		}
	}
}

var (
	formatLiterals = regexp.MustCompile(`"[^"]*"|[\\_*].|\[[^\]]*\]`)
	elapsedTime    = regexp.MustCompile(`(?i)\[(h+|m+|s+)\]`)
)

// isDateFormat reports whether a number format shows a date or a time of day. It returns false for durations, so that
// they are read as numbers of days.
func isDateFormat(id int, custom map[int]string) bool {
	if code, ok := custom[id]; ok {
		return !elapsedTime.MatchString(code) && strings.ContainsAny(strings.ToLower(formatLiterals.ReplaceAllString(code, "")), "ymdhs")
	}
	return id >= 14 && id <= 22 || id >= 27 && id <= 36 || id == 45 || id == 47 || id >= 50 && id <= 58
}

// isPercentFormat reports whether a number format multiplies by 100. A percent sign in quotes does not.
func isPercentFormat(id int, custom map[int]string) bool {
	if code, ok := custom[id]; ok {
		return strings.Contains(formatLiterals.ReplaceAllString(code, ""), "%")
	}
	return id == 9 || id == 10
}

// cell returns the CSV text of a cell, given its stored value and the text that excelize formats for it.
func (b *book) cell(stored, shown string) string {
	days, err := strconv.ParseFloat(stored, 64)
	if _, notNumber := strconv.ParseFloat(shown, 64); err != nil || notNumber == nil {
		return stored
	}
	if shown == "TRUE" || shown == "FALSE" {
		return shown
	}
	const millisPerDay = 24 * 60 * 60 * 1000
	start, layout := time.Date(1899, 12, 30, 0, 0, 0, 0, time.UTC), "2006-01-02 15:04:05.999"
	switch {
	case days < 0 || days > 3e6: // Excel has no such date.
		return stored
	case days < 1:
		layout = "15:04:05.999"
	case b.from1904:
		start = time.Date(1904, 1, 1, 0, 0, 0, 0, time.UTC)
	case days < 61: // Excel wrongly treats 1900 as a leap year, so dates before March 1900 are one day off.
		days++
	}
	at := time.UnixMilli(start.UnixMilli() + int64(math.Round(days*millisPerDay))).UTC()
	return strings.TrimSuffix(at.Format(layout), " 00:00:00")
}

// rewriteSheets replaces the XML of each sheet by the result of change.
func rewriteSheets(f *excelize.File, change func(sheet []byte) []byte) {
	f.Pkg.Range(func(name, content any) bool {
		if isSheet(name) {
			f.Pkg.Store(name, change(content.([]byte)))
		}
		return true
	})
}

// isSheet reports whether an entry of the archive holds the cells of a sheet.
func isSheet(name any) bool {
	return strings.HasPrefix(name.(string), "xl/worksheets/") && strings.HasSuffix(name.(string), ".xml")
}

// checkSheets returns an error for two faults that excelize hides. One is malformed XML, where excelize silently ends
// the sheet. The other is a formula without a cached result, as openpyxl writes it, which excelize reads as empty.
func (b *book) checkSheets(sheet string) (err error) {
	b.file.Pkg.Range(func(name, content any) bool {
		if !isSheet(name) {
			return true
		}
		var cell string
		if cell, err = uncomputedFormula(content.([]byte)); err != nil {
			err = damaged(err)
		} else if cell != "" && b.lacksResult(sheet, cell) {
			err = fmt.Errorf("the formula in %s has no stored result: open the workbook in a spreadsheet program and save it", cell)
		}
		return err == nil
	})
	return err
}

// lacksResult reports whether a cell of this sheet has a formula and no value.
func (b *book) lacksResult(sheet, cell string) bool {
	formula, _ := b.file.GetCellFormula(sheet, cell) // An error means that the cell belongs to another sheet.
	value, _ := b.file.GetCellValue(sheet, cell)
	return formula != "" && value == ""
}

// uncomputedFormula parses a sheet, and returns the address of its first formula without a result, or "".
func uncomputedFormula(sheet []byte) (first string, err error) {
	var address string
	var formula, result, inValue bool
	for d := xml.NewDecoder(bytes.NewReader(sheet)); ; {
		token, err := d.Token()
		if err == io.EOF {
			return first, nil
		}
		switch t := token.(type) {
		case nil:
			return "", err
		case xml.StartElement:
			if t.Name.Local == "c" {
				formula, result = false, false
				for _, a := range t.Attr {
					// The type "str" marks a text result, which counts as a result even if it is empty.
					if result = result || a.Name.Local == "t" && a.Value == "str"; a.Name.Local == "r" {
						address = a.Value
					}
				}
			}
			formula, inValue = formula || t.Name.Local == "f", t.Name.Local == "v"
		case xml.CharData:
			result = result || inValue
		case xml.EndElement:
			if inValue = false; t.Name.Local == "c" && formula && !result && first == "" {
				first = address
			}
		}
	}
}
