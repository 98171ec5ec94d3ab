package docs

import (
	"strings"
	"testing"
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

// The manual stays short: it may have 1.08 times the 27,323 words of release 0.2.0.
func TestManualLength(t *testing.T) {
	const limit = 29508
	words := 0
	for _, text := range manual(t) {
		words += len(strings.Fields(text))
	}
	if words < 10000 || words > limit {
		t.Errorf("the manual has %d words, want 10000 to %d: remove what it says twice", words, limit)
	}
}
