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
	o := &objectReader{dec: json.NewDecoder(br), guard: g, list: bytes.HasPrefix(bytes.TrimSpace(head), []byte("["))}
	o.dec.UseNumber()
	return o
}

// next decodes the next object into v.
func (o *objectReader) next(v any) error {
	o.guard.left = maxRecord
	if o.list {
		if o.n == 0 {
			if _, err := o.dec.Token(); err != nil {
				return err
			}
		}
		if !o.dec.More() {
			if _, err := o.dec.Token(); err != nil {
				return fmt.Errorf("after row %d: %w", o.n, err)
			}
			return io.EOF
		}
	}
	if err := o.dec.Decode(v); err == io.EOF {
		return err
	} else if err != nil {
		return fmt.Errorf("row %d: want a JSON object on each line: %w", o.n+1, err)
	}
	o.n++
	return nil
}

// cell is a value as a table has it.
func (o *objectReader) cell(key string, v any) (string, error) {
	switch v := v.(type) {
	case nil:
		return "", nil
	case string:
		return strings.TrimSpace(v), nil
	case json.Number, bool:
		return fmt.Sprint(v), nil
	}
	return "", fmt.Errorf("row %d: %q is a list or an object: want a number or a word", o.n, key)
}

// keyList collects the keys of objects in the order in which they come.
type keyList struct {
	names []string
	known map[string]bool
}

func (k *keyList) UnmarshalJSON(b []byte) error {
	dec := json.NewDecoder(bytes.NewReader(b))
	if t, err := dec.Token(); err != nil || t != json.Delim('{') {
		return errors.New("is no object")
	}
	for dec.More() {
		key, err := dec.Token()
		if err != nil {
			return err
		}
		var value json.RawMessage
		if err := dec.Decode(&value); err != nil {
			return err
		}
		if name := key.(string); !k.known[name] {
			if len(k.names) == maxColumns {
				return fmt.Errorf("more than %d different keys", maxColumns)
			}
			k.known[name] = true
			k.names = append(k.names, name)
		}
	}
	return nil
}

// objectKeys lists the columns of a text of JSON objects; none if it is another one.
func objectKeys(open opener) ([]string, error) {
	f, err := open()
	if err != nil {
		return nil, err
	}
	defer f.Close() // only read
	br, g, _, err := openText(f)
	if err != nil {
		return nil, err
	}
	if head, _ := br.Peek(br.Buffered()); !isObjects(head) {
		return nil, nil
	}
	keys := keyList{known: map[string]bool{}}
	for rows := newObjects(br, g); err == nil; {
		err = rows.next(&keys)
	}
	if err == io.EOF {
		err = nil
	}
	return keys.names, err
}

// objectRows reads JSON objects as the rows of a table with these columns.
func objectRows(br *bufio.Reader, g *guard, keys []string) *rowReader {
	rows, cells := newObjects(br, g), make([]string, len(keys))
	named := false
	read := func() ([]string, int, error) {
		if !named {
			named = true
			copy(cells, keys)
			return cells, 0, nil
		}
		var object map[string]any
		if err := rows.next(&object); err != nil {
			return nil, 0, err
		}
		for i, key := range keys {
			var err error
			if cells[i], err = rows.cell(key, object[key]); err != nil {
				return nil, 0, err
			}
		}
		return cells, rows.n, nil
	}
	return &rowReader{read: read, separator: ',', width: len(keys), named: true}
}
