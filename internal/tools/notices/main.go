// Command notices writes the licences and notices of everything that a program contains,
// as its copies must carry them:
//
//	go list -deps -json=Dir,Standard,Module ./cmd/ps | go run ./internal/tools/notices
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// pkg holds the fields that `go list` reports for a package.
type pkg struct {
	Dir      string
	Standard bool
	Module   *struct {
		Path, Version, Dir string
		Main               bool
	}
}

// notice matches the files that go with copies.
var notice = regexp.MustCompile(`(?i)^(licen[cs]e|notice|copying|patents)([-._].*)?$`)

func main() {
	if err := write(os.Stdout, os.Stdin); err != nil {
		fmt.Fprintln(os.Stderr, "notices:", err)
		os.Exit(1)
	}
}

// write reads packages and writes each notice of theirs once, in the order of the modules.
func write(w io.Writer, packages io.Reader) error {
	texts, of := map[string][]byte{}, map[string]string{} // by file: its text, and whose it is
	noted := map[string]bool{}                            // modules with a notice
	in := json.NewDecoder(packages)
	for {
		var p pkg
		if err := in.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		name, top := "Go", ""
		switch {
		case p.Standard:
			top = root(p.Dir)
		case p.Module == nil || p.Module.Main:
			continue
		default:
			name, top = p.Module.Path+" "+p.Module.Version, p.Module.Dir
		}
		noted[name] = noted[name] || false
		for dir := p.Dir; ; dir = filepath.Dir(dir) { // packages copied from elsewhere have their own
			files, err := os.ReadDir(dir)
			if err != nil {
				return err
			}
			for _, f := range files {
				if path := filepath.Join(dir, f.Name()); f.Type().IsRegular() && notice.MatchString(f.Name()) && !strings.HasSuffix(path, ".go") && texts[path] == nil {
					if texts[path], err = os.ReadFile(path); err != nil {
						return err
					}
					rel, err := filepath.Rel(top, path)
					if err != nil {
						return err
					}
					of[path], noted[name] = name+", "+filepath.ToSlash(rel), true
				}
			}
			if dir == top || dir == filepath.Dir(dir) {
				break
			}
		}
	}
	if len(noted) == 0 {
		return errors.New("want packages, as `go list -deps -json` prints them")
	}
	for name, has := range noted {
		if !has {
			return fmt.Errorf("%s has no licence", name)
		}
	}
	files := make([]string, 0, len(texts))
	for path := range texts {
		files = append(files, path)
	}
	slices.SortFunc(files, func(a, b string) int { return strings.Compare(of[a], of[b]) })
	for _, path := range files {
		if _, err := fmt.Fprintf(w, "==== %s\n\n%s\n\n", of[path], bytes.TrimSpace(texts[path])); err != nil {
			return err
		}
	}
	return nil
}

// root is the folder of Go itself, above its src.
func root(dir string) string {
	top, _, _ := strings.Cut(filepath.ToSlash(dir), "/src/")
	return filepath.FromSlash(top)
}
