package advice

import (
	"fmt"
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
	testedBy    = "tested by "
	noAdvice    = "no advice"
	notFollowed = "not followed yet"
	// mostNotFollowed is the length of the list of that name. Lower it when you add a case, and never raise it.
	mostNotFollowed = 125
)

func (s *section) isCase() bool {
	return s.name != noAdvice && s.name != notFollowed && !strings.HasPrefix(s.name, testedBy)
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
	messages, named, counts := findMessages(t, os.DirFS("../..")), map[string]bool{}, map[string]int{}
	for _, s := range readSections(t) {
		kind := s.name
		if name, ok := strings.CutPrefix(s.name, testedBy); ok {
			if kind = "followed by another test"; !hasTest(t, name) {
				t.Errorf("there is no test %s in e2e or python/tests", name)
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
			t.Errorf("%s gives advice that no test follows. Add a case to a file in e2e/advice/testdata (e2e/advice/doc.go has the other ways):\n"+
				"== a name for the case\n! tributary COMMAND THAT IS REFUSED\nadvice %s\n$ tributary COMMAND THAT FOLLOWS THE ADVICE\n", m.where, m.text)
		}
	}
	if t.Log(counts); counts[notFollowed] > mostNotFollowed {
		t.Errorf("%d messages are %s, want at most %d: give a new message a case", counts[notFollowed], notFollowed, mostNotFollowed)
	}
}

// hasTest reports whether a Go or Python test with real processes has the given name.
func hasTest(t *testing.T, name string) bool {
	t.Helper()
	declares := regexp.MustCompile(`(func|def) ` + regexp.QuoteMeta(name) + `\(`)
	pattern := "../*_test.go"
	if strings.HasPrefix(name, "test_") {
		pattern = "../../python/tests/test_*.py"
	}
	files, err := filepath.Glob(pattern)
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(files, func(file string) bool {
		text, err := os.ReadFile(file)
		return err == nil && declares.Match(text)
	})
}
