// Package bounded decodes untrusted JSON, using memory in proportion to its length.
package bounded

import (
	"encoding/json"
	"errors"
	"fmt"
)

// Limits of a document. encoding/json allocates an element for every comma of a list,
// whatever stands between them: two bytes then cost as much as the largest struct.
type Limits struct {
	List  int // elements of one list, or fields of one object
	Total int // of all together
}

const maxDepth = 64

// ErrTooMany is wrapped by the errors about documents beyond their limits.
var ErrTooMany = errors.New("too many values")

// Unmarshal is json.Unmarshal for documents within limits.
func Unmarshal(b []byte, v any, l Limits) error {
	if err := l.check(b); err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}

// check counts the commas of every list and object. It need not know more of JSON:
// what is not well formed is for the decoder, which reads all of it before it
// allocates anything.
func (l Limits) check(b []byte) error {
	var open [maxDepth]int // commas so far, by depth
	depth, total, quoted := 0, 0, false
	for i := 0; i < len(b); i++ {
		switch c := b[i]; {
		case quoted:
			if c == '\\' {
				i++
			}
			quoted = c != '"'
		case c == '"':
			quoted = true
		case c == '[' || c == '{':
			if depth++; depth == maxDepth {
				return fmt.Errorf("%w: nested more than %d deep", ErrTooMany, maxDepth)
			}
			open[depth] = 0
		case c == ']' || c == '}':
			depth = max(0, depth-1)
		case c == ',':
			open[depth]++
			if total++; open[depth] >= l.List || total >= l.Total {
				return fmt.Errorf("%w: more than %d in a list, or %d in all", ErrTooMany, l.List, l.Total)
			}
		}
	}
	return nil
}
