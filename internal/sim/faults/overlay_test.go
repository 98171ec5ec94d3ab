package faults

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// plantedVariable is the environment variable that switches one planted fault on.
const plantedVariable = "FAULT_PLANTED"

// overlay holds the product's files with planted faults, by their path in the module. Each changed function begins
// with a switch between its faulty bodies, so one build contains all faults.
type overlay map[string]*sourceFile

// sourceFile is a Go file that is split at the bodies of its functions.
type sourceFile struct {
	text      string
	pkg       string
	functions []function
	tail      string // the text after the last body
}

type function struct {
	before   string // the text between the previous body and this one
	results  string
	body     string // without its braces
	switches string // the statements that run the faulty bodies
}

func parseSource(text string) (*sourceFile, error) {
	syntax, err := parser.ParseFile(token.NewFileSet(), "", text, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	span := func(from, to token.Pos) string { return text[from-syntax.FileStart : to-syntax.FileStart] }
	file := &sourceFile{text: text, pkg: syntax.Name.Name}
	at := syntax.FileStart
	for _, decl := range syntax.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok && f.Body != nil {
			file.functions = append(file.functions, function{
				before:  span(at, f.Body.Lbrace+1),
				results: strings.TrimSpace(span(f.Type.Params.End(), f.Body.Lbrace)),
				body:    span(f.Body.Lbrace+1, f.Body.Rbrace),
			})
			at = f.Body.Rbrace
		}
	}
	file.tail = span(at, syntax.FileEnd)
	return file, nil
}

// outline returns the words of the file outside the bodies of its functions.
func (s *sourceFile) outline() (words []string) {
	for _, f := range s.functions {
		words = append(words, strings.Fields(f.before)...)
	}
	return append(words, strings.Fields(s.tail)...)
}

// plant adds a switch for the named fault to each function that the hunks change.
func (s *sourceFile) plant(name string, hunks [][]string) (err error) {
	text := s.text
	for _, hunk := range hunks {
		if text, err = change(text, hunk); err != nil {
			return err
		}
	}
	faulty, err := parseSource(text)
	if err != nil {
		return err
	}
	if !slices.Equal(faulty.outline(), s.outline()) {
		return errors.New("a fault may change only the bodies of functions")
	}
	for i, f := range faulty.functions {
		if f.body == s.functions[i].body {
			continue
		}
		// The function literal gives the body its own labels and named results.
		call := fmt.Sprintf("return func() %s {%s}()", f.results, f.body)
		if f.results == "" {
			call = fmt.Sprintf("func() {%s}(); return", f.body)
		}
		s.functions[i].switches += fmt.Sprintf("if plantedFault == %q { %s };", name, call)
	}
	return nil
}

// withSwitches returns the text of the file with all its faults.
func (s *sourceFile) withSwitches() string {
	var b strings.Builder
	for _, f := range s.functions {
		b.WriteString(f.before + f.switches + f.body)
	}
	return b.String() + s.tail
}

// change replaces the old lines of a hunk by the new ones. Indentation is not compared.
func change(source string, hunk []string) (string, error) {
	var old, put []string
	for _, line := range hunk {
		if len(line) < 2 || !strings.Contains("-+ ", line[:1]) {
			return "", fmt.Errorf("%q does not begin with -, + or a space", line)
		}
		if line[0] != '+' {
			old = append(old, strings.TrimSpace(line[1:]))
		}
		if line[0] != '-' {
			put = append(put, line[1:])
		}
	}
	lines, at, found := strings.Split(source, "\n"), 0, 0
	for i := range len(lines) - len(old) + 1 {
		if slices.EqualFunc(lines[i:i+len(old)], old, func(a, b string) bool { return strings.TrimSpace(a) == b }) {
			at, found = i, found+1
		}
	}
	if len(old) == 0 || found != 1 {
		return "", fmt.Errorf("found %d times instead of once: %q", found, old)
	}
	return strings.Join(slices.Replace(lines, at, at+len(old), put...), "\n"), nil
}

// add plants a fault in all files that it changes.
func (o overlay) add(p planted) error {
	for path, hunks := range p.hunks {
		if o[path] == nil {
			text, err := os.ReadFile(filepath.Join("../../..", path))
			if err != nil {
				return err
			}
			file, err := parseSource(string(text))
			if err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
			o[path] = file
		}
		if err := o[path].plant(p.name, hunks); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	return nil
}

// write writes the files into dir, and returns the argument for go build -overlay.
func (o overlay) write(dir string) (string, error) {
	texts := map[string]string{}
	for path, file := range o {
		texts[path] = file.withSwitches()
		texts[filepath.Join(filepath.Dir(path), "planted_fault.go")] =
			fmt.Sprintf(`package %s; import "os"; var plantedFault = os.Getenv(%q)`, file.pkg, plantedVariable)
	}
	replace := map[string]string{}
	for path, text := range texts {
		written := filepath.Join(dir, fmt.Sprint(len(replace), ".go"))
		if err := os.WriteFile(written, []byte(text), 0o600); err != nil {
			return "", err
		}
		replace[filepath.Join("../../..", path)] = written
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, list, 0o600)
}

// No switch could turn off a change outside a function's body, so such a change is refused.
func TestFaultOutsideBodyIsRefused(t *testing.T) {
	file, err := parseSource("package p\nconst n = 1\nfunc f() int { return n }\n")
	if err != nil {
		t.Fatal(err)
	}
	err = file.plant("constant", [][]string{{"- const n = 1", "+ const n = 2"}})
	if err == nil || !strings.Contains(err.Error(), "only the bodies") {
		t.Errorf("got %v, want a refusal", err)
	}
}
