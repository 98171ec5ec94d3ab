package dataset

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
)

// objectReader reads rows as JSON objects: one on each line, or all in a list.
type objectReader struct {
	dec   *json.Decoder
	guard *guard
	list  bool
	n     int // of the last row, counted from 1

	rest          io.Reader // The text that dec has not read.
	started       bool
	firstListOnly bool // What follows the first list is ignored.
}

// isObjects reports whether a text begins with a JSON object, or a list of them.
func isObjects(head []byte) bool {
	head = bytes.TrimSpace(head)
	if rest, ok := bytes.CutPrefix(head, []byte("[")); ok {
		head = bytes.TrimSpace(rest)
	}
	return len(head) > 0 && head[0] == '{' && (len(head) == 1 || bytes.IndexByte([]byte("\" \t\r\n}"), head[1]) >= 0)
}

func newObjects(br *bufio.Reader, g *guard) *objectReader {
	head, _ := br.Peek(br.Buffered())
	o := &objectReader{guard: g, list: bytes.HasPrefix(bytes.TrimSpace(head), []byte("["))}
	o.decode(&nonFinite{r: br})
	return o
}

// objects is newObjects with the source's rules.
func (s *Source) objects(br *bufio.Reader, g *guard) *objectReader {
	o := newObjects(br, g)
	o.firstListOnly = s.Rules.AnyTextIsTable
	return o
}

func (o *objectReader) decode(r io.Reader) { o.rest, o.dec = r, json.NewDecoder(r) }

// start reads the beginning of the text. If its first object has nothing but lists and objects, it is the whole data frame and not a row.
func (o *objectReader) start() error {
	if o.list {
		_, err := o.dec.Token()
		return err
	}
	var first json.RawMessage
	if err := o.dec.Decode(&first); errors.Is(err, errEndless) {
		return fmt.Errorf("is one JSON object of more than %d MiB: %s", maxRecord>>20, writeRecords)
	} else if err != nil {
		return o.explain(err)
	}
	all, err := members(first)
	if err != nil {
		return o.explain(err)
	}
	if len(all) == 0 || !every(all, member.nested) {
		o.decode(io.MultiReader(bytes.NewReader(first), o.dec.Buffered(), o.rest))
		return nil
	}
	if o.dec.More() {
		return fmt.Errorf("every value of row 1 is a list or an object, such as %.40q: want a number or a word in each cell%s", all[0].key, pairsAdvice(keysOf(all)))
	}
	lines, err := transposed(all)
	o.decode(bytes.NewReader(lines))
	return err
}

// next decodes the next object into v.
func (o *objectReader) next(v any) error {
	if o.guard.left = maxRecord; !o.started {
		o.started = true
		if err := o.start(); err != nil {
			return err
		}
	}
	for o.list && !o.dec.More() { // Files that were concatenated have one list after the other.
		if _, err := o.dec.Token(); err != nil {
			return o.explain(err)
		}
		if o.firstListOnly {
			return io.EOF
		}
		if t, err := o.dec.Token(); err == io.EOF {
			return err
		} else if t != json.Delim('[') {
			return fmt.Errorf("after row %d: the list has ended, and something else follows it", o.n)
		}
	}
	if err := o.dec.Decode(v); err == io.EOF && !o.list {
		return err
	} else if err != nil {
		return o.explain(err)
	}
	o.n++
	return nil
}

// explain says what is wrong with the next row.
func (o *objectReader) explain(err error) error {
	var syntax *json.SyntaxError
	switch {
	case err == io.EOF || err == io.ErrUnexpectedEOF:
		return fmt.Errorf("row %d: the JSON ends too early: is the file truncated?", o.n+1)
	case errors.As(err, &syntax):
		return fmt.Errorf("row %d is not valid JSON: %w", o.n+1, err)
	case errors.As(err, new(*json.UnmarshalTypeError)) || errors.Is(err, errNoObject):
		return fmt.Errorf("row %d: want a JSON object on each line, or a list of objects", o.n+1)
	}
	return fmt.Errorf("row %d: %w", o.n+1, err)
}

// nestedCell stands for a list, an object or binary data. Such a column is an error only if it is used.
const nestedCell = "(nested or binary)"

// jsonCell returns a JSON value as a data frame has it, and whether it is a number. "" counts as null.
func jsonCell(value string) (cell string, isNumber bool) {
	if value == "" {
		return "", false
	}
	switch value[0] {
	case 'n':
		return "", false
	case '"':
		return strings.TrimSpace(unquote(value)), false
	case '{', '[':
		return nestedCell, false
	}
	return value, value[0] != 't' && value[0] != 'f'
}

// objectKeys lists the columns of a text of JSON objects, in the order in which they come.
func objectKeys(rows *objectReader) (names []string, err error) {
	known := map[string]bool{}
	note := eachMember(func(key, _ string) error {
		if known[key] {
			return nil
		}
		if len(names) == maxColumns {
			return fmt.Errorf("more than %d different keys", maxColumns)
		}
		key = strings.Clone(key)
		known[key], names = true, append(names, key)
		return nil
	})
	for err == nil {
		err = rows.next(&note)
	}
	if err == io.EOF {
		err = nil
	}
	return names, err
}

// objectRows reads JSON objects as the rows of a data frame with these columns.
func objectRows(rows *objectReader, keys []string) *rowReader {
	cells := make([]string, len(keys))
	columns := map[string]int{}
	for i, key := range keys {
		columns[key] = i
	}
	put := eachMember(func(key, value string) error {
		if i, ok := columns[key]; ok {
			cells[i], _ = jsonCell(value)
		}
		return nil
	})
	named := false
	read := func() ([]string, int, error) {
		if !named {
			named = true
			copy(cells, keys)
			return cells, 0, nil
		}
		clear(cells)
		if err := rows.next(&put); err != nil {
			return nil, 0, err
		}
		return cells, rows.n, nil
	}
	return &rowReader{read: read, separator: ',', width: len(keys), named: true}
}
