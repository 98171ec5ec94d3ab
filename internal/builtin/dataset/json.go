package dataset

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"
)

// writeRecords is the call that writes JSON which is always read.
const writeRecords = `write one object per row, in pandas with to_json(path, orient="records", lines=True, date_format="iso")`

// nonFinite puts quotes around NaN, Infinity and -Infinity, which Python writes although JSON does not have them. They are then read like
// the same cells of a CSV file.
type nonFinite struct {
	r                 io.Reader
	out               bytes.Buffer
	err               error
	inString, escaped bool
	inWord, minus     bool // A minus sign is held back until the next byte shows whether Infinity follows.
}

func (f *nonFinite) Read(p []byte) (int, error) {
	for f.out.Len() == 0 && f.err == nil && len(p) > 0 {
		var n int
		n, f.err = f.r.Read(p)
		f.out.Write(f.convert(f.out.AvailableBuffer(), p[:n]))
	}
	if f.out.Len() == 0 {
		return 0, f.err
	}
	return f.out.Read(p)
}

func (f *nonFinite) convert(out, in []byte) []byte {
	if !f.inWord && !f.minus && !f.escaped && !bytes.HasSuffix(in, []byte("-")) && !holdsAny(in, `NI\`) {
		f.inString = f.inString != (bytes.Count(in, []byte(`"`))%2 == 1)
		return append(out, in...)
	}
	for _, c := range in {
		if f.inString {
			f.inString, f.escaped = f.escaped || c != '"', !f.escaped && c == '\\'
			out = append(out, c)
			continue
		}
		letter := c|0x20 >= 'a' && c|0x20 <= 'z'
		if f.inWord && !letter || !f.inWord && (c == 'N' || c == 'I') {
			out, f.inWord = append(out, '"'), !f.inWord
		}
		if f.minus {
			out = append(out, '-')
		}
		if f.minus, f.inString = c == '-', c == '"'; !f.minus {
			out = append(out, c)
		}
	}
	return out
}

// holdsAny is like bytes.ContainsAny, and many times as fast for long texts that lack the bytes.
func holdsAny(text []byte, set string) bool {
	return strings.ContainsFunc(set, func(c rune) bool { return bytes.IndexByte(text, byte(c)) >= 0 })
}

// member is a key of a JSON object with its value.
type member struct {
	key   string
	value json.RawMessage
}

var errNoObject = errors.New("is no object")

// members lists the members of a valid JSON value in their order, if it is an object.
func members(object []byte) (all []member, err error) {
	err = eachMember(object, func(key, value string) error {
		all = append(all, member{key, json.RawMessage(value)})
		return nil
	})
	return all, err
}

// eachMember passes each key of an object to take, with its value as JSON. That is several times as fast as decoding
// it. A decoder must have found b valid.
func eachMember(b []byte, take func(key, value string) error) error {
	if b[0] != '{' {
		return errNoObject
	}
	text, key, start, depth := string(b), "", 1, 0
	for i := 1; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			for i++; text[i] != '"'; i++ {
				if text[i] == '\\' {
					i++
				}
			}
		case c == '{' || c == '[':
			depth++
		case depth > 0:
			if c == '}' || c == ']' {
				depth--
			}
		case c == ':':
			key, start = strings.TrimSpace(text[start:i]), i+1
		case (c == ',' || c == '}') && key != "":
			if err := take(unquote(key), strings.TrimSpace(text[start:i])); err != nil {
				return err
			}
			start = i + 1
		}
	}
	return nil
}

// unquote returns the text of a valid JSON string.
func unquote(quoted string) string {
	if text := quoted[1 : len(quoted)-1]; strings.IndexByte(text, '\\') < 0 && utf8.ValidString(text) {
		return text
	}
	var text string
	_ = json.Unmarshal([]byte(quoted), &text) // It is valid.
	return text
}

func (m member) nested() bool     { return m.value[0] == '{' || m.value[0] == '[' }
func (m member) integerKey() bool { return m.key != "" && isDigits(strings.TrimPrefix(m.key, "-")) }

func keysOf(all []member) (keys []string) {
	for _, m := range all {
		keys = append(keys, m.key)
	}
	return keys
}

func every(all []member, is func(member) bool) bool {
	return !slices.ContainsFunc(all, func(m member) bool { return !is(m) })
}

// transposed returns JSON lines for an object that maps each column to its cells. The cells are a list, as in Python's
// dict of lists, or an object with the index as keys, as pandas' to_json writes by default.
func transposed(columns []member) ([]byte, error) {
	refuse := func(layout string) error { return fmt.Errorf("is one JSON object %s: %s", layout, writeRecords) }
	has := func(key string) bool {
		return slices.ContainsFunc(columns, func(m member) bool { return m.key == key })
	}
	switch {
	case has("data") && has("columns"):
		return nil, refuse(`as orient="split" writes it`)
	case has("data") && has("schema"):
		return nil, refuse(`as orient="table" writes it`)
	case len(columns) == 1:
		return nil, refuse(fmt.Sprintf("with everything under the key %.40q", columns[0].key))
	}
	var rows [][]byte
	var index []member
	size := 0
	for i, column := range columns {
		cells, err := cellsOf(column)
		if err != nil {
			return nil, err
		}
		if i == 0 {
			index, rows = cells, make([][]byte, len(cells))
		}
		switch {
		case column.value[0] == '{' && !every(cells, member.integerKey):
			return nil, refuse(`of objects whose keys are not row numbers, as orient="index" or an index of names or dates gives it`)
		case !slices.EqualFunc(cells, index, func(a, b member) bool { return a.key == b.key }):
			return nil, refuse(fmt.Sprintf("whose columns %.40q and %.40q have different rows", columns[0].key, column.key))
		}
		key, _ := json.Marshal(column.key) // A string is always encoded.
		if size += len(key) * len(cells); size > maxFileBytes {
			return nil, errTooLarge
		}
		for k, cell := range cells {
			rows[k] = append(append(append(append(rows[k], ','), key...), ':'), cell.value...)
		}
	}
	var lines []byte
	for _, row := range rows {
		lines = append(append(append(lines, '{'), row[1:]...), "}\n"...)
	}
	return lines, nil
}

// cellsOf lists the cells of a column. Those of a list have no keys.
func cellsOf(column member) ([]member, error) {
	if column.value[0] == '{' {
		return members(column.value)
	}
	var values []json.RawMessage
	err := json.Unmarshal(column.value, &values)
	cells := make([]member, len(values))
	for i, value := range values {
		cells[i].value = value
	}
	return cells, err
}
