package manual

import (
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"tributary/internal/test/pagetest"
)

// imports are the packages of this module that each one imports, without tests and
// what only tests use. The files are read here, not by the go command: a test that does
// not open them would be answered from the cache.
func imports(t *testing.T) map[string][]string {
	t.Helper()
	all := map[string][]string{}
	err := filepath.WalkDir("..", func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case e.IsDir() && path != ".." && (strings.HasPrefix(e.Name(), ".") || e.Name() == "gen" || e.Name() == "testdata" || strings.HasSuffix(e.Name(), "test")):
			return fs.SkipDir
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		from := filepath.ToSlash(filepath.Dir(path))[len("../"):]
		all[from] = append([]string{}, all[from]...) // also one that imports nothing
		for _, im := range f.Imports {
			if to, ours := strings.CutPrefix(strings.Trim(im.Path.Value, `"`), "tributary/"); ours && !slices.Contains(all[from], to) {
				all[from] = append(all[from], to)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// draw is the map as Mermaid text: an arrow for each import that does not follow from
// others.
func draw(all map[string][]string) string {
	known := map[[2]string]bool{}
	var reaches func(from, to string) bool
	reaches = func(from, to string) bool {
		pair := [2]string{from, to}
		if _, ok := known[pair]; !ok {
			known[pair] = slices.ContainsFunc(all[from], func(next string) bool { return next == to || reaches(next, to) })
		}
		return known[pair]
	}
	var b strings.Builder
	node := func(name string) string {
		if id := strings.ReplaceAll(name, "/", "_"); id != name {
			return fmt.Sprintf("%s[%q]", id, name)
		}
		return name
	}
	for _, from := range slices.Sorted(maps.Keys(all)) {
		for _, to := range slices.Sorted(slices.Values(all[from])) {
			if !slices.ContainsFunc(all[from], func(other string) bool { return other != to && reaches(other, to) }) {
				fmt.Fprintf(&b, "  %s --> %s\n", node(from), node(to))
			}
		}
	}
	return b.String()
}

// says is the first sentence of a package's comment, without its name.
func says(t *testing.T, path string) string {
	files, err := filepath.Glob(filepath.Join("..", path, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		f, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.PackageClauseOnly|parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasSuffix(file, "_test.go") || f.Doc == nil {
			continue
		}
		paragraph, _, _ := strings.Cut(f.Doc.Text(), "\n\n")
		text := strings.Join(strings.Fields(paragraph), " ")
		text = regexp.MustCompile(`^(Package|Command) \S+ `).ReplaceAllString(text, "")
		if end := regexp.MustCompile(`\. |: [A-Z\[]|[.:]$`).FindStringIndex(text); end != nil {
			text = text[:end[0]]
		}
		return text
	}
	t.Errorf("package %s has no comment", path)
	return ""
}

// The tree on the architecture's first page has a line for each folder of the root and of internal, and for no other.
func TestTreeNamesEveryFolder(t *testing.T) {
	_, tree, _ := strings.Cut(read(t, "internals/architecture.md"), "\n## The tree\n")
	var listed []string
	for _, line := range regexp.MustCompile(`(?m)^([a-z/]+)/ `).FindAllStringSubmatch(codeBlocks(tree, "text")[0], -1) {
		listed = append(listed, line[1])
	}
	folders := map[string]bool{"deploy": true, "docs": true, "python": true, "internal/test": true}
	for path := range imports(t) {
		folders[regexp.MustCompile(`^(internal/)?[^/]+`).FindString(path)] = true
	}
	slices.Sort(listed)
	if want := slices.Sorted(maps.Keys(folders)); !slices.Equal(listed, want) {
		t.Errorf("the tree in docs/internals/architecture.md has\n%v\nwant\n%v", listed, want)
	}
}

// docs/reference/packages.md says what each package is for, in its own words, and which
// others it imports.
func TestMap(t *testing.T) {
	all := imports(t)
	var b strings.Builder
	b.WriteString("# Packages\n\n[Architecture](../internals/architecture.md) says how they work together. Arrows point to what is imported; those that follow from\nothers are left out.\n\n| package | |\n| --- | --- |\n")
	for _, path := range slices.Sorted(maps.Keys(all)) {
		fmt.Fprintf(&b, "| [%s](../../%s) | %s |\n", path, path, pagetest.Escape(says(t, path)))
	}
	fmt.Fprintf(&b, "\n```mermaid\ngraph TD\n%s```\n", draw(all))
	pagetest.Keep(t, "reference/packages.md", b.String())
}
