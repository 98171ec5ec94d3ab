package manual

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

const whereFactsLive = `Do not shorten the sentences. Move facts instead, each by the first line that fits it:
  can silently cost a user results, data, money or privacy: the guide of that task, even if it is rare
  is needed to choose or to act: the guide of that task
  describes one argument, flag or field: its docstring, help or field, and so the generated reference
  is reported by a message when it happens: that message, with the remedy, and its test
  is a format: docs/internals/protocol.md
  is a mechanism, a threshold or a reason: the comment of the code that has it
  tells of a trial or an earlier release: the commit; an upgrade step goes to CHANGELOG.md`

// problemsOfContents compares the pages, given by their paths, with the table of contents and its limits.
func problemsOfContents(all map[string]string) []string {
	listed := map[string]listedPage{}
	for _, c := range contents {
		for _, p := range c.pages {
			listed[p.path] = p
		}
	}
	var problems []string
	folderWords := map[string]int{}
	for _, page := range slices.Sorted(maps.Keys(all)) {
		if generators[page] != "" && !strings.HasPrefix(page, "reference/") {
			continue
		}
		folder, words := path.Dir(page), len(strings.Fields(all[page]))
		folderWords[folder] += words
		entry, isListed := listed[page]
		switch {
		case folder == "reference" && generators[page] == "":
			problems = append(problems, page+" is written by hand, but docs/reference holds only generated pages")
		case folder == "research" && strings.Contains(all["research/README.md"], "("+path.Base(page)):
			// This folder has an index of its own.
		case !isListed:
			problems = append(problems, page+" is not listed in internal/test/manual/contents_test.go or, for research, in docs/research/README.md")
		case (folder == "." || entry.limit > 0) && words > entry.limit:
			problems = append(problems, fmt.Sprintf("%s has %d words, and its limit is %d", page, words, entry.limit))
		}
	}
	for _, folder := range slices.Sorted(maps.Keys(folderLimits)) {
		if words, limit := folderWords[folder], folderLimits[folder]; words > limit {
			problems = append(problems, fmt.Sprintf("%s/ has %d hand-written words, and its limit is %d", folder, words, limit))
		}
	}
	return problems
}

// Every page is in the table of contents and within its limit.
func TestWordLimits(t *testing.T) {
	if problems := problemsOfContents(pages(t)); problems != nil {
		t.Errorf("\n%s\n\n%s", strings.Join(problems, "\n"), whereFactsLive)
	}
}

func TestWordLimitsCanFail(t *testing.T) {
	long := strings.Repeat("word ", 100000)
	for _, c := range []struct{ page, text, want string }{
		{"install.md", "short", ""},
		{"reference/commands.md", long, ""},
		{"research/papers.md", long, ""},
		{"install.md", long, "install.md has 100000 words"},
		{"../README.md", long, "README.md has 100000 words"},
		{"new.md", "", "is not listed"},
		{"internals/new.md", "", "is not listed"},
		{"research/new.md", "", "is not listed"},
		{"reference/new.md", "", "is written by hand"},
		{"internals/protocol.md", long, "internals/ has 100000"},
		{"research/README.md", long, "research/ has 100000"},
	} {
		got := strings.Join(problemsOfContents(map[string]string{c.page: c.text}), "\n")
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s with %d bytes: got %q, want %q", c.page, len(c.text), got, c.want)
		}
	}
}

// A page counts as generated only if its generator names it.
func TestGenerators(t *testing.T) {
	for page, source := range generators {
		if !strings.Contains(read(t, "../"+source), path.Base(page)+`"`) {
			t.Errorf("%s does not write docs/%s", source, page)
		}
	}
}
