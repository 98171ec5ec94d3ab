package manual

import (
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"

	"tributary/internal/test/pagetest"
)

// docs/README.md lists the pages in reading order, with the questions that each one answers.
func TestIndex(t *testing.T) {
	text := "# The manual\n\nFind your question below. If you are new to Tributary, begin with the overview and the tutorial.\n" +
		"This index is generated from [the table of contents](../internal/test/manual/contents_test.go).\n"
	for _, c := range contents {
		text += fmt.Sprintf("\n## %s\n\n", c.title)
		for _, p := range c.pages {
			text += fmt.Sprintf("* [%s](%s): %s\n", p.title, p.path, p.answers)
		}
	}
	pagetest.Keep(t, "README.md", text)
}

// docs/reference/examples.md lists every example with the first sentence of its comment.
func TestExamplesPage(t *testing.T) {
	const opening = "# Examples\n\nThis page is generated from the comment at the top of each example.\n\n"
	pagetest.Keep(t, "reference/examples.md", opening+exampleTable(t).String())
}

// exampleTable lists the Go programs, the Python files and the YAML files below examples.
func exampleTable(t *testing.T) *table {
	rows := newTable(2, "example", "about")
	err := filepath.WalkDir("../examples", func(file string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		file = filepath.ToSlash(file)
		about := ""
		switch ext := path.Ext(file); {
		case entry.IsDir() && slices.Contains([]string{"runs", "data", "keys", "env", "testdata"}, entry.Name()):
			return fs.SkipDir
		case entry.Name() == "main.go":
			about = says(t, strings.TrimPrefix(path.Dir(file), "../"))
		case ext == ".py" || ext == ".yaml":
			about = firstSentence(read(t, file))
			if about == "" && ext == ".py" { // A YAML file without a comment was written by a run or by a guide's command.
				t.Errorf("%s needs a docstring for the list of examples", file)
			}
		}
		if letters := []rune(about); len(letters) > 0 {
			letters[0] = unicode.ToUpper(letters[0])
			rows.add(fmt.Sprintf("[%s](../%s)", strings.TrimPrefix(file, "../examples/"), file), pagetest.Escape(string(letters)))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return rows
}

var (
	openingComment = regexp.MustCompile(`^(?:"""((?s).*?)(?:"""|\n\n)|((?:# .*\n)+))`)
	sentenceEnd    = regexp.MustCompile("\\. [A-Z`]|[.:]$")
)

// firstSentence returns the first sentence of the docstring or comment that opens a Python or YAML file.
func firstSentence(source string) string {
	m := openingComment.FindStringSubmatch(source)
	if m == nil {
		return ""
	}
	words := strings.Fields(m[1] + strings.ReplaceAll(m[2], "# ", ""))
	return sentenceEnd.Split(strings.Join(words, " "), 2)[0]
}
