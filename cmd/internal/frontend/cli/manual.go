package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
)

// pagePath matches the path of a page as messages write it, and the character before it.
var pagePath = regexp.MustCompile(`(^|[\s(])(docs/[\w/-]+\.md)`)

// installedRoot returns the folder above the program's own, or "" if that is unknown. In a clone and in the Python
// package, it holds both bin and docs.
var installedRoot = sync.OnceValue(func() string {
	program, err := os.Executable()
	if err != nil {
		return ""
	}
	return filepath.Dir(filepath.Dir(program))
})

// locatePages replaces paths such as docs/pytorch.md in text with those of the pages below root, so that the user can
// open them. It keeps a path that root lacks, or that already leads there from the current folder.
func locatePages(text, root string) string {
	if !strings.Contains(text, "docs/") {
		return text
	}
	return pagePath.ReplaceAllStringFunc(text, func(match string) string {
		parts := pagePath.FindStringSubmatch(match)
		before, page := parts[1], parts[2]
		installed, err := os.Stat(filepath.Join(root, page))
		if err != nil {
			return match
		}
		if here, err := os.Stat(page); err == nil && os.SameFile(here, installed) {
			return match
		}
		return before + filepath.Join(root, page)
	})
}
