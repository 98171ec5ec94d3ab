package advice

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// line is a line of a file of cases: its first word and the rest.
type line struct{ where, verb, rest string }

// section is a case, or a list of messages without one.
type section struct {
	name  string
	lines []line
}

const (
	testedBy = "tested by "
	noAdvice = "no advice"
)

func (s *section) isCase() bool {
	return s.name != noAdvice && !strings.HasPrefix(s.name, testedBy)
}

func readSections(t *testing.T) (all []*section) {
	t.Helper()
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no cases: %v", err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		var s *section
		for i, text := range strings.Split(string(text), "\n") {
			l := line{where: fmt.Sprint(file, ":", i+1)}
			switch l.verb, l.rest, _ = strings.Cut(text, " "); {
			case text == "" || l.verb == "#":
			case l.verb == "==":
				s = &section{name: l.rest}
				all = append(all, s)
			case s == nil:
				t.Fatalf("%s: want a line with == first", l.where)
			case s.isCase():
				s.lines = append(s.lines, l)
			default:
				s.lines = append(s.lines, line{l.where, "advice", text})
			}
		}
	}
	return all
}

// meant returns the distinct texts of the messages that a line names: the one that is equal to it, or else all that
// contain it.
func meant(messages []message, part string) []string {
	texts := map[string]bool{}
	for _, m := range messages {
		if m.text == part {
			return []string{part}
		}
		if strings.Contains(m.text, part) {
			texts[m.text] = true
		}
	}
	return slices.Sorted(maps.Keys(texts))
}

func TestEveryAdviceHasACase(t *testing.T) {
	messages, named, counts := findMessages(t, os.DirFS("../../../..")), map[string]bool{}, map[string]int{}
	tests := findTests(t, os.DirFS("../../../.."))
	for _, s := range readSections(t) {
		kind := s.name
		if name, ok := strings.CutPrefix(s.name, testedBy); ok {
			if kind = "followed by another test"; !tests[name] {
				t.Errorf("there is no test %s", name)
			}
		} else if s.isCase() {
			kind = "followed by a case"
		}
		for i, l := range s.lines {
			if l.verb != "advice" {
				continue
			}
			switch texts := meant(messages, l.rest); {
			case len(texts) == 0:
				t.Errorf("%s: no message contains %q any more: copy a part of its new text here, or delete the line", l.where, l.rest)
			case len(texts) > 1:
				t.Errorf("%s: %q is a part of several messages, so make it longer:\n%s", l.where, l.rest, strings.Join(texts, "\n"))
			case s.isCase() && !slices.ContainsFunc(s.lines[i:], func(l line) bool { return slices.Contains([]string{"$", "~", "&", "follow"}, l.verb) }):
				t.Errorf("%s: no command follows this advice", l.where)
			case !named[texts[0]]:
				named[texts[0]] = true
				counts[kind]++
			}
		}
	}
	for _, m := range messages {
		if !named[m.text] {
			named[m.text] = true
			t.Errorf("%s gives advice that no test follows. Add a case to a file in internal/test/e2e/advice/testdata (internal/test/e2e/advice/doc.go has the other ways):\n"+
				"== a name for the case\n! tributary COMMAND THAT IS REFUSED\nadvice %s\n$ tributary COMMAND THAT FOLLOWS THE ADVICE\n", m.where, m.text)
		}
	}
	t.Log(counts)
}

var declaresTest = regexp.MustCompile(`(?m)^(?:func|    def) ([Tt]est\w+)\(`)

// findTests returns the names of the Go and Python tests below root.
func findTests(t *testing.T, root fs.FS) map[string]bool {
	t.Helper()
	names := map[string]bool{}
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err == nil && d.IsDir() && name != "." && (d.Name()[0] == '.' || name == "runs"):
			return fs.SkipDir
		case err != nil || !strings.HasSuffix(name, "_test.go") && !strings.HasPrefix(name, "python/tests/test_"):
			return err
		}
		text, err := fs.ReadFile(root, name)
		for _, m := range declaresTest.FindAllSubmatch(text, -1) {
			names[string(m[1])] = true
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}
