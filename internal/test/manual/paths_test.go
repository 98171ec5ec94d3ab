package manual

import (
	"errors"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// pagePath matches the path of a page and its anchor. Names in capitals, such as README.md, are not of the manual.
var pagePath = regexp.MustCompile(`([\w./-]*[a-z0-9]\.md)\b(?:#([\w-]+))?`)

// sourceFiles returns the files of the repository that may hold messages, help texts or comments.
func sourceFiles(t *testing.T) []string {
	var (
		skipped    = []string{".git", ".mypy_cache", ".pytest_cache", "__pycache__", "bin", "dist", "env", "runs"}
		extensions = []string{"", ".go", ".html", ".js", ".json", ".md", ".mk", ".py", ".pyi", ".sh", ".toml", ".txt", ".yaml", ".yml"}
		files      []string
	)
	err := filepath.WalkDir("..", func(file string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (slices.Contains(skipped, entry.Name()) || slices.Contains([]string{"../data", "../docs", "../internal/test/manual"}, filepath.ToSlash(file))):
			return fs.SkipDir
		case entry.Type().IsRegular() && slices.Contains(extensions, filepath.Ext(file)):
			files = append(files, file)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// checkPagePath checks a match of pagePath. A path without docs/ may name a page of any folder.
func checkPagePath(all map[string]string, match []string) error {
	anchor := match[2]
	_, name, fromRoot := strings.Cut(match[1], "docs/")
	if !fromRoot {
		name = strings.TrimLeft(match[1], "./")
	}
	err := errors.New("there is no such page")
	for page, text := range all {
		if page != name && (fromRoot || !strings.HasSuffix(page, "/"+name)) {
			continue
		}
		if anchor == "" || anchors(text)[anchor] {
			return nil
		}
		err = errors.New("the page has no such heading")
	}
	return err
}

// Every page that a message, a help text, a comment, an alert or a script names exists, and has the heading.
func TestPathsToPages(t *testing.T) {
	all := pages(t)
	found := 0
	for _, file := range sourceFiles(t) {
		if _, isPage := all[filepath.ToSlash(file)]; isPage { // TestLinks reads it.
			continue
		}
		isTest := strings.HasSuffix(file, "_test.go") || strings.Contains(filepath.ToSlash(file), "/tests/")
		for line := range strings.Lines(read(t, file)) {
			if !strings.Contains(line, ".md") {
				continue
			}
			for _, match := range pagePath.FindAllStringSubmatch(line, -1) {
				if isTest && !strings.Contains(match[1], "docs/") { // Tests make up files of their own.
					continue
				}
				found++
				if err := checkPagePath(all, match); err != nil {
					t.Errorf("%s names %s: %v", strings.TrimPrefix(file, "../"), match[0], err)
				}
			}
		}
	}
	if found < 100 {
		t.Errorf("only %d paths found", found)
	}
}

func TestPathsToPagesCanFail(t *testing.T) {
	all := map[string]string{"jobs.md": "# Jobs\n## Job files", "internals/protocol.md": "# Protocol"}
	for text, exists := range map[string]bool{
		"see docs/jobs.md#job-files.":    true,
		"(../docs/jobs.md)":              true,
		"as protocol.md says":            true,
		"[a](../internals/protocol.md)":  true,
		"see docs/protocol.md":           false,
		"see docs/jobs.md#no-such-part.": false,
		"as gone.md says":                false,
		"[a](../reference/protocol.md)":  false,
	} {
		if err := checkPagePath(all, pagePath.FindStringSubmatch(text)); (err == nil) != exists {
			t.Errorf("%q: got %v", text, err)
		}
	}
}
