package docs

import (
	"fmt"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"

	"tributary/internal/pagetest"
)

const indexPage = "README.md"

// docs/README.md lists every page with its sections, and every example with the first sentence of its comment.
func TestIndex(t *testing.T) {
	text := "# Index of pages and examples\n\n" +
		"This page is generated. New users start with the [overview](../README.md) and the [tutorial](tutorial.md).\n"
	all := pages(t)
	delete(all, indexPage)
	for _, part := range [][2]string{{".", "Guides"}, {"reference", "Reference"}, {"research", "Research"}, {"internals", "Internals"}, {"..", "Project"}} {
		rows := newTable(2, "page", "sections")
		for _, page := range slices.Sorted(maps.Keys(all)) {
			if filepath.Dir(page) == part[0] {
				title, sections := outline(all[page])
				rows.add(fmt.Sprintf("[%s](%s)", title, filepath.ToSlash(page)), sections)
			}
		}
		text += fmt.Sprintf("\n## %s\n\n%s", part[1], rows)
	}
	pagetest.Keep(t, indexPage, fmt.Sprintf("%s\n## Examples\n\n%s", text, exampleTable(t)))
}

// outline returns a page's title and a list of its sections. It shortens the lists of catalogues.
func outline(page string) (title, list string) {
	const longest, shortened = 30, 5
	var sections []string
	for _, m := range heading.FindAllStringSubmatch(fence.ReplaceAllString(page, ""), -1) {
		if title == "" {
			title = m[1]
		} else if strings.HasPrefix(m[0], "## ") {
			sections = append(sections, m[1])
		}
	}
	if len(sections) > longest {
		sections = append(sections[:shortened], "…")
	}
	return title, strings.Join(sections, " · ")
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
				t.Errorf("%s needs a docstring for the index", file)
			}
		}
		if letters := []rune(about); len(letters) > 0 {
			letters[0] = unicode.ToUpper(letters[0])
			rows.add(fmt.Sprintf("[%s](%s)", strings.TrimPrefix(file, "../examples/"), file), pagetest.Escape(string(letters)))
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
