package manual

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// wrappedPages returns the hand-written pages, except for the notes on papers.
func wrappedPages(t *testing.T) map[string]string {
	researchGuides := []string{"README.md", "games.md", "objectives.md", "policies.md", "preferences.md"}
	all := pages(t)
	for page := range all {
		name, isResearch := strings.CutPrefix(page, "research/")
		if generators[page] != "" || isResearch && !slices.Contains(researchGuides, name) {
			delete(all, page)
		}
	}
	return all
}

var (
	notProse = regexp.MustCompile(`^(    |\s*[|#<]|!\[|$)`)
	unbroken = regexp.MustCompile("\\[[^\\]]*\\]\\([^)]*\\)|`[^`]*`")
)

// Prose is wrapped at 120 columns. Tables and code are exempt, and so is a line that holds only one link or one span of
// code.
func TestManualForm(t *testing.T) {
	for page, text := range wrappedPages(t) {
		for line := range strings.SplitSeq(fence.ReplaceAllString(text, "\n"), "\n") {
			if notProse.MatchString(line) {
				continue
			}
			if utf8.RuneCountInString(line) > 120 && len(strings.Fields(unbroken.ReplaceAllString(line, "x"))) > 1 {
				t.Errorf("%s: wrap this line at 120 columns: %s", page, line)
			}
		}
	}
}

// A link reaches only the first of two sections with one title.
func TestSectionsDiffer(t *testing.T) {
	section := regexp.MustCompile(`(?m)^## .*`)
	for page, text := range pages(t) {
		seen := map[string]bool{}
		for _, title := range section.FindAllString(fence.ReplaceAllString(text, ""), -1) {
			if seen[title] {
				t.Errorf("%s repeats the heading %q", page, title)
			}
			seen[title] = true
		}
	}
}

// codeBlocks returns the page's blocks of code in one language.
func codeBlocks(text, language string) []string {
	var blocks []string
	for _, m := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(text, -1) {
		blocks = append(blocks, m[1])
	}
	return blocks
}

// Examples in Python have one statement per line.
func TestOneStatementPerLine(t *testing.T) {
	joined := regexp.MustCompile(`(?m)^[^#\n]*; .*`)
	for page, text := range pages(t) {
		for _, line := range joined.FindAllString(strings.Join(codeBlocks(text, "python"), ""), -1) {
			t.Errorf("%s: split this line: %s", page, line)
		}
	}
}

// The README, the tutorial and the federated guides show the code of the files that their commands run.
func TestQuotedScripts(t *testing.T) {
	quickStart := codeBlocks(read(t, "../README.md"), "python")[0]
	if !strings.HasSuffix(read(t, "../examples/pytorch/quickstart.py"), quickStart) {
		t.Error("the README's script differs from examples/pytorch/quickstart.py")
	}
	for page, script := range map[string]string{"federated.md": "clinics.py", "fine-tuning.md": "lora.py"} {
		for _, block := range codeBlocks(read(t, page), "python") {
			if !strings.Contains(read(t, "../examples/federated/"+script), block) {
				t.Errorf("examples/federated/%s lacks this code of %s:\n%s", script, page, block)
			}
		}
	}
	_, quoting, _ := strings.Cut(read(t, "sites.md"), "[own_server.py]")
	ownServer := read(t, "../examples/federated/own_server.py")
	for line := range strings.Lines(codeBlocks(quoting, "python")[0]) {
		if !strings.Contains(ownServer, line) {
			t.Errorf("examples/federated/own_server.py lacks this line of sites.md: %s", line)
		}
	}
	tutorial := read(t, "tutorial.md")
	plain, ported := read(t, "../examples/tutorial/plain.py"), read(t, "../examples/tutorial/train.py")
	for _, block := range codeBlocks(tutorial, "python") {
		if !strings.Contains(ported, block) {
			t.Errorf("examples/tutorial/train.py lacks this code of the tutorial:\n%s", block)
		}
	}
	before, after := slices.Collect(strings.Lines(plain)), slices.Collect(strings.Lines(ported))
	for line := range strings.Lines(codeBlocks(tutorial, "diff")[0]) {
		sign, code := line[0], line[1:]
		if slices.Contains(before, code) != (sign != '+') || slices.Contains(after, code) != (sign != '-') {
			t.Errorf("the scripts in examples/tutorial do not match this line of the tutorial: %s", line)
		}
	}
}

// The page on Go workers shows the code of the example that TestGoSitesAndNodes runs.
func TestQuotedGoExample(t *testing.T) {
	_, page, _ := strings.Cut(read(t, "go-api.md"), "## Connecting")
	page, _, _ = strings.Cut(page, "## Embedding tables")
	example := strings.ReplaceAll(read(t, "../examples/cluster/main.go"), "\t", "")
	blocks := codeBlocks(strings.ReplaceAll(page, "\t", ""), "go")
	if len(blocks) == 0 {
		t.Fatal("go-api.md has no code for a cluster")
	}
	for _, block := range blocks {
		if !strings.Contains(example, block) {
			t.Errorf("examples/cluster/main.go lacks this code of go-api.md:\n%s", block)
		}
	}
}
