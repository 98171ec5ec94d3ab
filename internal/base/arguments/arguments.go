// Package arguments turns the arguments of a user's program into a form that a job may store, and compares such forms.
//
// An option is a name with its values, such as "--lr 0.1". Its stored form keeps what cannot be a secret: names, numbers,
// placeholders, words that are too short, and the paths of existing files. A recognised credential becomes "…", so it is
// not compared either. Any other word becomes "…" and a digest of 16 bits, which tells values apart and is too short to
// reveal one.
package arguments

import (
	"fmt"
	"hash/crc32"
	"os"
	"regexp"
	"slices"
	"strings"

	"tributary/internal/base/shell"
)

// mark stands for text that is not stored.
const mark = "…"

func digest(text string) string {
	return fmt.Sprintf("%s%04x", mark, uint16(crc32.ChecksumIEEE([]byte(text))))
}

const number = `[-+]?(\d{1,9}(\.\d{0,17})?|\.\d{1,17})(e[-+]?\d{1,3})?`

var (
	// A name after one hyphen has no digits, because a value may be joined to it.
	optionName = regexp.MustCompile(`^(--[A-Za-z][\w.-]{0,63}|-[a-z_-]{1,32}|-[A-Z])$`)
	// An assignment has a value, unlike a word in base64.
	assignment = regexp.MustCompile(`(?s)^([-+~]{0,2}[A-Za-z][\w.-]{0,63}=)([^=].*)$`)
	harmless   = regexp.MustCompile(`(?i)^(.{0,3}|true|false|none|null|` + number + `(,` + number + `)*|\{[\w.-]{1,64}\}|` + mark + `[0-9a-f]{4})$`)
)

// Stored returns the form of an option that a job may store. It leaves a stored form as it is.
func Stored(option string) string {
	if !strings.Contains(option, mark) {
		option = Masked(option)
	}
	return hide(option, func(path string) bool { _, err := os.Stat(path); return err == nil })
}

// Key returns the text by which an option is compared, for its stored form or its [Masked] one. It does not depend on
// the files that exist.
func Key(stored string) string { return hide(stored, func(string) bool { return false }) }

// hide removes the credentials from an option, and replaces every word that may be a secret by its digest.
func hide(option string, exists func(string) bool) string {
	words := strings.Split(withoutCredentials(option), " ")
	for i, word := range words {
		name := ""
		if m := assignment.FindStringSubmatch(word); m != nil {
			name, word = m[1], m[2]
		}
		if !harmless.MatchString(word) && (name != "" || !optionName.MatchString(word)) && !exists(word) {
			words[i] = name + digest(word)
		}
	}
	return strings.Join(words, " ")
}

// StoredCommand returns the form of a program and its arguments that a job may store.
func StoredCommand(command []string) []string {
	stored := slices.Clone(command)
	for i := 1; i < len(command); i++ {
		if name := command[i-1]; optionName.MatchString(name) && !optionName.MatchString(command[i]) {
			_, stored[i], _ = strings.Cut(Stored(name+" "+command[i]), " ")
		} else {
			stored[i] = Stored(command[i])
		}
	}
	return stored
}

// SameArguments reports whether two commands, each stored or not, have the same arguments apart from credentials.
func SameArguments(a, b []string) bool {
	return len(a) == len(b) && (len(a) == 0 ||
		slices.EqualFunc(StoredCommand(a)[1:], StoredCommand(b)[1:], func(x, y string) bool { return Key(x) == Key(y) }))
}

// IsWhole reports whether a command has all of its arguments, so that it can be run.
func IsWhole(command []string) bool {
	return !slices.ContainsFunc(command, func(word string) bool { return strings.Contains(word, mark) })
}

// Show returns a command, stored or not, for a message.
func Show(command []string) string {
	if IsWhole(command) {
		return shell.Join(command)
	}
	return shell.Join(command) + "  # put your own arguments in place of each …, which is not stored"
}
