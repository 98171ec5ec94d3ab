package workbook

import (
	"bytes"
	"encoding/xml"
	"errors"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/xuri/excelize/v2"

	"tributary/internal/builtin/dataset"
)

// area is a part of one row. Rows and columns count from 1.
type area struct{ row, first, last int }

// Declared implements [dataset.Workbook].
func (b *book) Declared(sheet string) (d dataset.Declarations, err error) {
	defer refuseDamaged(&err)
	part, err := b.partOf(sheet)
	if err == nil {
		b.totals, err = b.totalsIn(part)
	}
	if err != nil {
		return d, damaged(err)
	}
	for _, a := range b.totals {
		d.Totals = append(d.Totals, a.row)
	}
	calc, err := b.file.GetCalcProps()
	if err == nil && calc.FullCalcOnLoad != nil && *calc.FullCalcOnLoad {
		d.Uncomputed, err = b.zeroFormulas(b.content(part))
	}
	if err != nil {
		return d, damaged(err)
	}
	return d, nil
}

// content returns an entry of the archive, or nil.
func (b *book) content(part string) []byte {
	content, _ := b.file.Pkg.Load(part)
	text, _ := content.([]byte)
	return text
}

// link is a reference from one entry of the archive to another.
type link struct {
	ID     string `xml:"Id,attr"`
	Type   string `xml:",attr"`
	Target string `xml:",attr"`
}

// links returns the references of an entry, with the names of their targets in the archive.
func (b *book) links(part string) ([]link, error) {
	text := b.content(path.Join(path.Dir(part), "_rels", path.Base(part)+".rels"))
	if text == nil {
		return nil, nil
	}
	var all struct{ Relationship []link }
	err := xml.Unmarshal(text, &all)
	for i, l := range all.Relationship {
		target, absolute := strings.CutPrefix(strings.ReplaceAll(l.Target, `\`, "/"), "/")
		if !absolute {
			target = path.Join(path.Dir(part), target)
		}
		all.Relationship[i].Target = target
	}
	return all.Relationship, err
}

// partOf returns the entry of the archive that has the cells of a sheet.
func (b *book) partOf(sheet string) (string, error) {
	links, err := b.links("xl/workbook.xml")
	if err != nil {
		return "", err
	}
	for _, s := range b.file.WorkBook.Sheets.Sheet {
		if i := slices.IndexFunc(links, func(l link) bool { return l.ID == s.ID }); s.Name == sheet && i >= 0 {
			return links[i].Target, nil
		}
	}
	return "", errors.New("the sheet has no entry")
}

// totalsIn returns the rows of totals of a sheet's tables. excelize does not report them.
func (b *book) totalsIn(sheetPart string) (totals []area, err error) {
	links, err := b.links(sheetPart)
	if err != nil {
		return nil, err
	}
	for _, l := range links {
		var table struct {
			Ref    string `xml:"ref,attr"`
			Totals int    `xml:"totalsRowCount,attr"`
		}
		text := b.content(l.Target)
		if !strings.HasSuffix(l.Type, "/table") || text == nil {
			continue
		}
		if err := xml.Unmarshal(text, &table); err != nil {
			return nil, err
		}
		if table.Totals == 0 {
			continue
		}
		from, to, _ := strings.Cut(table.Ref, ":")
		first, _, errFrom := excelize.CellNameToCoordinates(from)
		last, row, errTo := excelize.CellNameToCoordinates(to)
		if err := errors.Join(errFrom, errTo); err != nil {
			return nil, err
		}
		totals = append(totals, area{row, first, last})
	}
	return totals, nil
}

func (b *book) isTotal(column, row int) bool {
	return slices.ContainsFunc(b.totals, func(a area) bool { return a.row == row && column >= a.first && column <= a.last })
}

// withoutTotals empties the cells of a row that are a table's totals.
func (b *book) withoutTotals(cells []string, row int) []string {
	for i := len(cells) - 1; i >= 0 && len(b.totals) > 0; i-- {
		if !b.isTotal(i+1, row) {
			continue
		}
		if cells[i] = ""; i == len(cells)-1 {
			cells = cells[:i]
		}
	}
	return cells
}

// zeroFormulas returns the last formula of each column of a sheet in which all formulas hold 0. XlsxWriter stores that
// value for a formula, and leaves the calculation to the program that opens the file.
func (b *book) zeroFormulas(sheet []byte) (map[int]dataset.SheetCell, error) {
	zeros, computed := map[int]dataset.SheetCell{}, map[int]bool{}
	row := 0
	for d := xml.NewDecoder(bytes.NewReader(sheet)); ; {
		token, err := d.Token()
		if err == io.EOF {
			return zeros, nil
		}
		if err != nil {
			return nil, err
		}
		start, ok := token.(xml.StartElement)
		if !ok || start.Name.Local != "row" {
			continue
		}
		var cells struct {
			Row  int `xml:"r,attr"`
			Cell []struct {
				Name    string    `xml:"r,attr"`
				Formula *struct{} `xml:"f"`
				Value   string    `xml:"v"`
			} `xml:"c"`
		}
		if err := d.DecodeElement(&cells, &start); err != nil {
			return nil, err
		}
		row = max(row+1, cells.Row)
		column := 0
		for _, c := range cells.Cell {
			named, _, _ := excelize.CellNameToCoordinates(c.Name) // A cell without a name follows the one before.
			if column = max(column+1, named); c.Formula == nil || computed[column] || b.isTotal(column, row) {
				continue
			}
			if x, err := strconv.ParseFloat(c.Value, 64); err != nil || x != 0 {
				computed[column] = true
				delete(zeros, column-1)
			} else if name, err := excelize.CoordinatesToCellName(column, row); err == nil {
				zeros[column-1] = dataset.SheetCell{Name: name, Row: row}
			}
		}
	}
}
