package main

import (
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"

	"tributary/dataset"
)

// formulaStart matches where a spreadsheet would start a formula: at the beginning of a cell, or after a semicolon, which separates cells
// in many countries.
var formulaStart = regexp.MustCompile(`(^|;)([\s"]*[-+=@＝＋－＠])`)

// textCell returns a name from a user's file as a cell of a CSV file. Control characters are escaped, and an apostrophe keeps a spreadsheet
// from running the cell as a formula. Numbers, and signs without anything behind them, are no formulas and stay as they are.
func textCell(name string) string {
	name = dataset.Printable(name)
	if !strings.ContainsAny(name, "-+=@＝＋－＠") || strings.Trim(name, "+-") == "" {
		return name
	}
	if x, err := strconv.ParseFloat(name, 64); err == nil && x-x == 0 {
		return name
	}
	return formulaStart.ReplaceAllString(name, "$1'$2")
}

// writeJSONLine writes v as a line of JSON. Package json leaves some control characters as they are, so this function escapes them.
func writeJSONLine(w io.Writer, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	line := string(b)
	if dataset.Printable(line) != line {
		var escaped strings.Builder
		for _, r := range line {
			if c := string(r); dataset.Printable(c) == c {
				escaped.WriteString(c)
			} else {
				fmt.Fprintf(&escaped, `\u%04x`, r)
			}
		}
		line = escaped.String()
	}
	_, err = io.WriteString(w, line+"\n")
	return err
}
