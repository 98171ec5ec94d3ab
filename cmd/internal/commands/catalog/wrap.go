package catalog

import (
	"fmt"
	"io"
	"strings"

	"github.com/mitchellh/go-wordwrap"
)

// lineLen is the width at which text is wrapped for a terminal.
const lineLen = 90

// wrap breaks the long lines of a text. It leaves lines that begin with a space unchanged, because they are formulas.
func wrap(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		if !strings.HasPrefix(line, " ") {
			lines[i] = wordwrap.WrapString(line, lineLen)
		}
	}
	return strings.Join(lines, "\n")
}

// notes prints a list below a heading, or nothing if it is empty.
func notes(w io.Writer, heading string, list []string) error {
	if len(list) == 0 {
		return nil
	}
	fmt.Fprintf(w, "\n%s\n", heading)
	for _, n := range list {
		if _, err := fmt.Fprintf(w, "* %s\n", strings.ReplaceAll(wrap(n), "\n", "\n  ")); err != nil {
			return err
		}
	}
	return nil
}
