package docs

import (
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

// manual returns the pages that users read from top to bottom. The reference, the table of papers and the protocol
// are not among them.
func manual(t *testing.T) map[string]string {
	all := pages(t)
	for page := range all {
		if page != "../README.md" && (strings.Contains(page, "/") || page == "protocol.md" || page == "papers.md") {
			delete(all, page)
		}
	}
	return all
}

// The manual stays short.
func TestManualLength(t *testing.T) {
	const limit = 32000
	words := 0
	for _, text := range manual(t) {
		words += len(strings.Fields(text))
	}
	if words < 10000 || words > limit {
		t.Errorf("the manual has %d words, want 10000 to %d: remove what it says twice", words, limit)
	}
}

var (
	notProse = regexp.MustCompile(`^(    |\s*[|#<]|!\[|$)`)
	listItem = regexp.MustCompile(`^\s*([*-]|\d+\.) `)
	unbroken = regexp.MustCompile("\\[[^\\]]*\\]\\([^)]*\\)|`[^`]*`")
)

// Prose is wrapped at 120 columns, and no paragraph or list item has more than 85 words. Tables and code are exempt, and
// so is a line that holds only one link or one span of code.
func TestManualForm(t *testing.T) {
	for page, text := range manual(t) {
		words := 0
		for line := range strings.SplitSeq(fence.ReplaceAllString(text, "\n"), "\n") {
			if notProse.MatchString(line) || listItem.MatchString(line) {
				words = 0
			}
			if notProse.MatchString(line) {
				continue
			}
			if utf8.RuneCountInString(line) > 120 && len(strings.Fields(unbroken.ReplaceAllString(line, "x"))) > 1 {
				t.Errorf("%s: wrap this line at 120 columns: %s", page, line)
			}
			before := words
			if words += len(strings.Fields(listItem.ReplaceAllString(line, ""))); before <= 85 && words > 85 {
				t.Errorf("%s: split the paragraph of more than 85 words that has this line: %s", page, line)
			}
		}
	}
}
