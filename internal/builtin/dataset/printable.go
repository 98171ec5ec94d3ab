package dataset

import (
	"strconv"
	"strings"
	"unicode"
)

// Printable returns text from a file with its control characters written as escapes such as \n and \x1b, so that a terminal shows them and
// does not act on them.
func Printable(text string) string {
	if !strings.ContainsFunc(text, isControl) {
		return text
	}
	var out strings.Builder
	for _, r := range text {
		if isControl(r) {
			out.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		} else {
			out.WriteRune(r)
		}
	}
	return out.String()
}

// isControl reports whether a character moves the cursor, starts a terminal command or changes the direction of the text after it.
func isControl(r rune) bool {
	return unicode.IsControl(r) || r >= '\u2028' && r <= '\u202e' || r >= '\u2066' && r <= '\u2069'
}

// printableError is an error whose text quotes a file.
type printableError struct{ error }

func (e printableError) Error() string { return Printable(e.error.Error()) }
func (e printableError) Unwrap() error { return e.error }
