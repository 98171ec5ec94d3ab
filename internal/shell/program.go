package shell

import (
	"path/filepath"
	"regexp"
	"strings"
)

// One program may be started by several names: `ps`, `tributary`, `bin/ps`. Texts throughout the code use the name of
// its source, as in "ps resume digits", and [Named] replaces that by the name it was started with before users see
// them.
var (
	called   *regexp.Regexp // a command of the program in a text; nil: texts stay as they are
	calledBy string
)

// Started says how this program, which texts call name, was started, and which commands
// it has. It comes before anything is said.
func Started(name, arg0 string, commands []string) {
	called, calledBy = nil, typed(arg0)
	if calledBy != name {
		called = regexp.MustCompile(`(^|[^\w./-])` + regexp.QuoteMeta(name) + ` (` + strings.Join(commands, "|") + `|--help)\b`)
	}
}

// Named rewrites the commands in text to use the name by which the program was started.
func Named(text string) string {
	if called == nil {
		return text
	}
	return called.ReplaceAllString(text, "${1}"+strings.ReplaceAll(calledBy, "$", "$$")+" $2")
}

// Base is the name of a program, whatever its folder and system.
func Base(arg0 string) string {
	return strings.TrimSuffix(filepath.Base(arg0), ".exe")
}

// typed returns the command that starts the program again, given its arg0. It keeps a relative path such as `bin/ps`,
// because `ps` would be another program. It shortens an absolute path to its base name, because users rarely type one.
func typed(arg0 string) string {
	if filepath.IsAbs(arg0) || !strings.ContainsAny(arg0, `/\`) {
		return Base(arg0)
	}
	return Quote(filepath.ToSlash(strings.TrimSuffix(arg0, ".exe")))
}
