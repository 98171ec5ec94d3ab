package shell

import (
	"path/filepath"
	"regexp"
	"strings"
)

// Program is the name by which messages call the main program, as in "tributary resume digits". A user may have started
// it as `bin/tributary` or `python -m tributary`, so [Named] puts that in its place before the user sees the message.
const Program = "tributary"

// FormerProgram is the program's name before 0.2.0. It remains in the reasons that ledgers store.
const FormerProgram = "ps"

var (
	called   *regexp.Regexp // matches a command of the program in a text; if nil, texts stay as they are
	calledBy string
)

// Started records how the program was started and which commands it has. Messages call the program name. Call Started
// before printing anything.
func Started(name, arg0 string, commands []string) {
	calledBy = typed(arg0)
	// calledBy matches too, so that a text with "python -m tributary" can be rewritten twice.
	names := regexp.QuoteMeta(calledBy) + "|" + regexp.QuoteMeta(name)
	if name == Program {
		names += "|" + FormerProgram
	}
	called = regexp.MustCompile(`(^|[^\w./-])(?:` + names + `) (` + strings.Join(commands, "|") + `|--help)\b`)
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
