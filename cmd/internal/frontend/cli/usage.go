package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"tributary/job/jobfile"
)

// reportUsage tells the user why args could not be parsed. Without any arguments, it prints the help instead. The
// program was started as name, and message strings call it source.
func reportUsage(name, source string, args []string, err error) {
	text := misread(err)
	if bad := new(kong.ParseError); errors.As(err, &bad) && bad.Context.Selected() == nil {
		if len(args) == 0 {
			bad.Context.Stdout = bad.Context.Stderr
			if bad.Context.PrintUsage(false) == nil {
				return
			}
		} else if command := suggestedFor(bad.Context.Model.Node, args[0]); command != "" {
			text = fmt.Sprintf("unexpected argument %s, did you mean %q?", args[0], command)
		}
	}
	Say(os.Stderr, name, fmt.Errorf("%s; see %s --help", text, commandOf(source, err)))
}

// suggestedFor returns the command whose tag "suggested" has a pattern for word, or "". The parser itself compares only
// spellings, and so would suggest drain for train.
func suggestedFor(program *kong.Node, word string) string {
	for _, command := range program.Children {
		for pattern := range strings.SplitSeq(command.Tag.Get("suggested"), ",") {
			if matches, _ := filepath.Match(pattern, filepath.Base(word)); matches {
				return command.Name
			}
		}
	}
	return ""
}

// noValue matches the parser's error for a flag at the end of the line that lacks its value.
var noValue = regexp.MustCompile(`: expected .* but got "EOL" \(<EOL>\)$`)

// unknownFlag matches the parser's error for a flag that the command does not have.
var unknownFlag = regexp.MustCompile(`^unknown flag --([a-z_-]+)`)

// misread returns the message for a command line that cannot be parsed. If an unknown flag is a field of the job, the
// message suggests --set.
func misread(err error) string {
	text := noValue.ReplaceAllString(err.Error(), ": wants a value")
	flag, bad := unknownFlag.FindStringSubmatch(text), new(kong.ParseError)
	if flag == nil || !errors.As(err, &bad) || bad.Context.Selected() == nil {
		return text
	}
	field := jobfile.FieldFor(flag[1])
	if field != "" && slices.ContainsFunc(bad.Context.Selected().Flags, func(f *kong.Flag) bool { return f.Name == "set" }) {
		return fmt.Sprintf("%s: a field of the job: --set %s=…", flag[0], field)
	}
	return text
}

// commandOf returns the program's name, followed by the part of the command that was parsed before err.
func commandOf(name string, err error) string {
	if bad := new(kong.ParseError); errors.As(err, &bad) {
		if command := bad.Context.Selected(); command != nil {
			return name + " " + command.Path()
		}
	}
	return name
}
