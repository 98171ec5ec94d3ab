package docs

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// manual returns the pages that users read from top to bottom. The reference, the lists of papers, the protocol
// and the index are not among them.
func manual(t *testing.T) map[string]string {
	all := pages(t)
	for page := range all {
		if page != "../README.md" && (strings.Contains(page, "/") || page == indexPage) {
			delete(all, page)
		}
	}
	for _, name := range []string{"README", "games", "objectives", "policies", "preferences"} {
		page := "research/" + name + ".md"
		all[page] = read(t, page)
	}
	return all
}

// The pages that users read from top to bottom stay short. The reference has no limit, because it says each thing once.
// A limit leaves about a tenth to spare, so that no sentence has to drop its nouns.
func TestManualLength(t *testing.T) {
	const limit = 60000
	guides := manual(t)
	words := 0
	for _, text := range guides {
		words += len(strings.Fields(text))
	}
	if words < limit/2 || words > limit {
		t.Errorf("the guides have %d words, want %d to %d: move details to docs/reference", words, limit/2, limit)
	}
	t.Logf("%d words", words)
	for page, limit := range map[string]int{"../README.md": 1400, "tutorial.md": 1050} {
		if words := len(strings.Fields(guides[page])); words > limit {
			t.Errorf("%s has %d words, want at most %d", page, words, limit)
		}
	}
}

var (
	notProse = regexp.MustCompile(`^(    |\s*[|#<]|!\[|$)`)
	unbroken = regexp.MustCompile("\\[[^\\]]*\\]\\([^)]*\\)|`[^`]*`")
)

// Prose is wrapped at 120 columns. Tables and code are exempt, and so is a line that holds only one link or one span of
// code.
func TestManualForm(t *testing.T) {
	for page, text := range manual(t) {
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

// A link and the index reach only the first of two sections with one title.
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

// The README, the tutorial and federated.md show the code of the files that their commands run.
func TestQuotedScripts(t *testing.T) {
	quickStart := codeBlocks(read(t, "../README.md"), "python")[0]
	if !strings.HasSuffix(read(t, "../examples/pytorch/quickstart.py"), quickStart) {
		t.Error("the README's script differs from examples/pytorch/quickstart.py")
	}
	federated := read(t, "../examples/federated/clinics.py") + read(t, "../examples/federated/own_server.py")
	for _, block := range codeBlocks(read(t, "federated.md"), "python") {
		if !strings.Contains(federated, block) {
			t.Errorf("the scripts in examples/federated lack this code of federated.md:\n%s", block)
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
