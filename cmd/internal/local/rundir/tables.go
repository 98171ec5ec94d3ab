package rundir

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"

	"tributary/internal/builtin/dataset"
)

// formulaStart matches where a spreadsheet would start a formula: at the beginning of a cell, or after a semicolon, which separates cells
// in many countries.
var formulaStart = regexp.MustCompile(`(^|;)([\s"]*[-+=@＝＋－＠])`)

// TextCell makes a name from a user's file safe as a CSV cell. It escapes control characters, and inserts an apostrophe
// where a spreadsheet would start a formula. Numbers, and names made only of + and -, stay as they are.
func TextCell(name string) string {
	name = dataset.Printable(name)
	if !strings.ContainsAny(name, "-+=@＝＋－＠") || strings.Trim(name, "+-") == "" {
		return name
	}
	if x, err := strconv.ParseFloat(name, 64); err == nil && x-x == 0 {
		return name
	}
	return formulaStart.ReplaceAllString(name, "$1'$2")
}

// WriteJSONLine writes v as a line of JSON. Package json leaves some control characters as they are, so this function escapes them.
func WriteJSONLine(w io.Writer, v any) error {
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

// SaveTable writes rows to path as a CSV file.
func SaveTable(path string, rows [][]string) error {
	var b bytes.Buffer
	if err := csv.NewWriter(&b).WriteAll(rows); err != nil {
		return err
	}
	return SaveBytes(path, b.Bytes())
}
