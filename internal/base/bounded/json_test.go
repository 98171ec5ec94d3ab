package bounded

import (
	"errors"
	"strings"
	"testing"
)

func TestLimits(t *testing.T) {
	l := Limits{List: 3, Total: 6}
	for text, ok := range map[string]bool{
		`[1,2,3]`:                     true,
		`[1,2,3,4]`:                   false,
		`{"a":1,"b":2,"c":3,"d":4}`:   false,
		`[",,,,,,\",,,,",2]`:          true,
		`[[1,2,3],[1,2,3]]`:           true,
		`[[1,2,3],[1,2,3],[1,2]]`:     false,
		strings.Repeat("[", 1000):     false,
		`[[[[]]]]`:                    true,
		`["\\",1,2,3,4]`:              false,
		`{"a":{"b":[1,2]},"c":[1,2]}`: true,
	} {
		var v any
		if err := Unmarshal([]byte(text), &v, l); (err == nil) != ok || !ok && !errors.Is(err, ErrTooMany) {
			t.Errorf("%.40s: %v, want accepted %v", text, err, ok)
		}
	}
	var v any
	for _, text := range []string{`]]]]`, `[1,`, `"`, `"\`, ``} {
		if Unmarshal([]byte(text), &v, l) == nil {
			t.Errorf("%q: no error", text)
		}
	}
}
