package manual

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// figure is a measured number with its unit: three digits or more, so that limits and
// defaults, which several pages may need, are none.
var figure = regexp.MustCompile(`\b(\d[\d,]*\.?\d*) ?(ms|s|minutes|%|MB|GB/s|KB|clients/s|µs)\b?`)

// figures are those of a page, without its code.
func figures(text string) map[string]bool {
	out := map[string]bool{}
	for _, m := range figure.FindAllStringSubmatch(fence.ReplaceAllString(text, ""), -1) {
		digits := strings.Trim(strings.NewReplacer(",", "", ".", "").Replace(m[1]), "0")
		if len(digits) >= 3 {
			out[m[1]+" "+m[2]] = true
		}
	}
	return out
}

// A measured figure is on one page, so that it is brought up to date in one place. The
// pages of reference have tables that others quote.
func TestFigures(t *testing.T) {
	where := map[string][]string{}
	all := pages(t)
	for _, page := range slices.Sorted(maps.Keys(all)) {
		if strings.HasPrefix(page, "reference/") {
			continue
		}
		text := all[page]
		if page != "benchmarks.md" { // Generated copies of its figures cannot go out of date.
			text = measuredPart.ReplaceAllString(text, "")
		}
		for f := range figures(text) {
			where[f] = append(where[f], page)
		}
	}
	for f, pages := range where {
		if len(pages) > 1 {
			t.Errorf("%s occurs on %s: want a link in place of one", f, strings.Join(pages, " and "))
		}
	}
}

// A check that cannot fail is not a check.
func TestFiguresAreFound(t *testing.T) {
	got := figures("In 13.7 ms, not 2 s; 97.49 % right; 4,030 clients/s.\n```sh\nsleep 123 ms\n```\n")
	if want := []string{"13.7 ms", "4,030 clients/s", "97.49 %"}; !slices.Equal(slices.Sorted(maps.Keys(got)), want) {
		t.Errorf("found %v, want %v", slices.Sorted(maps.Keys(got)), want)
	}
}

// The manual describes the present product. Only the table of versions names commits.
func TestNoCommits(t *testing.T) {
	commit := regexp.MustCompile(`\s([0-9a-f]{7,8})\b`)
	for page, text := range pages(t) {
		if strings.HasPrefix(page, "reference/") || page == "../CONTRIBUTING.md" {
			continue
		}
		if page == "../CHANGELOG.md" {
			text = regexp.MustCompile(`(?s)\| commits \|.*`).ReplaceAllString(text, "")
		}
		if strings.Contains(strings.Join(strings.Fields(text), " "), "previous release") {
			t.Errorf("%s speaks of the previous release: name a version, or give only today's state", page)
		}
		for _, m := range commit.FindAllStringSubmatch(text, -1) {
			if strings.ContainsAny(m[1], "abcdef") && strings.ContainsAny(m[1], "0123456789") {
				t.Errorf("%s names commit %s: name a release", page, m[1])
			}
		}
	}
}
