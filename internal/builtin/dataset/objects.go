package dataset

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"strings"
)

// objectReader reads rows as JSON objects: one on each line, or all in a list.
type objectReader struct {
	dec   *jsontext.Decoder
	guard *guard
	list  bool
	n     int // of the last row, counted from 1

	first         jsontext.Value // The first row, if start has read it and next has not.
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

func (o *objectReader) decode(r io.Reader) {
	o.dec = jsontext.NewDecoder(r, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
}

// start reads the beginning of the text. If its first object has nothing but lists and objects, it is the whole data frame and not a row.
func (o *objectReader) start() error {
	if o.list {
		_, err := o.dec.ReadToken()
		return err
	}
	first, err := o.dec.ReadValue()
	if errors.Is(err, errEndless) {
		return fmt.Errorf("is one JSON object of more than %d MiB: %s", maxRecord>>20, writeRecords)
	} else if err != nil {
		return o.explain(err)
	}
	all, err := members(first)
	if err != nil {
		return o.explain(err)
	}
	if len(all) == 0 || !every(all, member.nested) {
		o.first = first
		return nil
	}
	if _, err := o.dec.ReadToken(); err != io.EOF {
		return fmt.Errorf("every value of row 1 is a list or an object, such as %.40q: want a number or a word in each cell%s", all[0].key, pairsAdvice(keysOf(all)))
	}
	lines, err := transposed(all)
	o.decode(bytes.NewReader(lines))
	return err
}

// next passes the members of the next object to take.
func (o *objectReader) next(take func(key, value string) error) (err error) {
	if o.guard.left = maxRecord; !o.started {
		o.started = true
		if err := o.start(); err != nil {
			return err
		}
	}
	for o.list && o.dec.PeekKind() == ']' { // Files that were concatenated have one list after the other.
		if _, err := o.dec.ReadToken(); err != nil {
			return o.explain(err)
		}
		if o.firstListOnly {
			return io.EOF
		}
		if t, err := o.dec.ReadToken(); err == io.EOF {
			return err
		} else if t.Kind() != '[' {
			return fmt.Errorf("after row %d: the list has ended, and something else follows it", o.n)
		}
	}
	object := o.first
	if o.first = nil; object == nil {
		if object, err = o.dec.ReadValue(); err == io.EOF && !o.list {
			return err
		}
	}
	if err == nil {
		err = eachMember(object, take)
	}
	if err != nil {
		return o.explain(err)
	}
	o.n++
	return nil
}

// explain says what is wrong with the next row.
func (o *objectReader) explain(err error) error {
	var syntax *jsontext.SyntacticError
	switch {
	case err == io.EOF || errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("row %d: the JSON ends too early: is the file truncated?", o.n+1)
	case errors.As(err, &syntax):
		return fmt.Errorf("row %d is not valid JSON: %w", o.n+1, syntax.Err)
	case errors.Is(err, errNoObject):
		return fmt.Errorf("row %d: want a JSON object on each line, or a list of objects", o.n+1)
	}
	return fmt.Errorf("row %d: %w", o.n+1, cmp.Or(errors.Unwrap(err), err)) // The decoder wraps the errors of its reader.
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
	at := 0 // Most objects have their keys in the same order, and a comparison is faster than a map.
	note := func(key, _ string) error {
		if at++; at <= len(names) && names[at-1] == key || known[key] {
			return nil
		}
		if len(names) == maxColumns {
			return fmt.Errorf("more than %d different keys", maxColumns)
		}
		key = strings.Clone(key)
		known[key], names = true, append(names, key)
		return nil
	}
	for err == nil {
		at = 0
		err = rows.next(note)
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
	i := -1
	put := func(key, value string) error {
		ok := true
		if i = (i + 1) % max(1, len(keys)); i == len(keys) || keys[i] != key {
			i, ok = columns[key]
		}
		if ok {
			cells[i], _ = jsonCell(value)
		}
		return nil
	}
	named := false
	read := func() ([]string, int, error) {
		if !named {
			named = true
			copy(cells, keys)
			return cells, 0, nil
		}
		clear(cells)
		if err := rows.next(put); err != nil {
			return nil, 0, err
		}
		return cells, rows.n, nil
	}
	return &rowReader{read: read, separator: ',', width: len(keys), named: true}
}
