// Package pagetest keeps the pages of docs/reference, which are generated, as the
// program would write them today. It is for this module's own tests.
package pagetest

import (
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Update is the flag -update, which makes tests rewrite the generated pages and other golden files of the packages that
// use this one.
var Update = flag.Bool("update", false, "write generated pages and golden files anew")

// Keep fails unless the file has the text. With -update it writes the file.
func Keep(t *testing.T, path, text string) {
	t.Helper()
	before, err := os.ReadFile(path)
	if err == nil && string(before) == text {
		return
	}
	if !*Update {
		t.Errorf("%s is not what the program would write today: run go test -run %s -update in this folder, and look at what changed", path, t.Name())
		return
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

var page = regexp.MustCompile(`docs/([a-z/-]+\.md)(#[\w-]+)?`)

// Cell is text as a cell of a table on a page of docs/reference: names of pages become
// links, and nothing ends the cell.
func Cell(text string) string {
	return page.ReplaceAllString(Escape(text), "[$1](../$1$2)")
}

// Escape is plain text as Markdown.
func Escape(text string) string {
	return strings.NewReplacer("*", `\*`, "|", `\|`, "<", `\<`).Replace(text)
}
