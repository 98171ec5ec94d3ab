package cli

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/alecthomas/kong"
)

// Integer is a positional argument that may be negative. If a command takes a []Integer, the user can write -5 without
// a preceding "--", and it is not read as a flag (see [shieldIntegers]).
type Integer int64

// UnmarshalText parses a decimal int64.
func (n *Integer) UnmarshalText(b []byte) error {
	text := strings.TrimSpace(string(b))
	x, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return fmt.Errorf("got %q, want an integer from -2^63 to 2^63-1 (in Python, tributary.ids turns strings into ids)", text)
	}
	*n = Integer(x)
	return nil
}

var negativeNumber = regexp.MustCompile(`^-[0-9]`)

// shieldIntegers puts a space before each negative number if args select a command that takes a list of [Integer]. The
// parser would otherwise take the number for a flag.
func shieldIntegers(root *kong.Node, args []string) []string {
	takesIntegers := func(v *kong.Value) bool { return v.Target.Type() == reflect.TypeFor[[]Integer]() }
	selected := func(command *kong.Node) bool {
		return len(args) > 0 && command.Name == args[0] && slices.ContainsFunc(command.Positional, takesIntegers)
	}
	if !slices.ContainsFunc(root.Children, selected) {
		return args
	}
	args = slices.Clone(args)
	for i, arg := range args {
		if negativeNumber.MatchString(arg) {
			args[i] = " " + arg
		}
	}
	return args
}
