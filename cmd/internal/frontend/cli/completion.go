package cli

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// completeArg is the first argument when a shell asks for completions. The words of the command line follow it, without
// the program's name. The last word is the one being typed.
const completeArg = "--complete"

// completionCmd is the command `completion`, which prints a shell script for tab completion.
type completionCmd struct {
	Shell string `arg:"" help:"bash, zsh or fish." enum:"bash,zsh,fish"`
}

// completions holds the script for each shell, in which %[1]s is the program's name. If the program proposes nothing,
// the shell proposes files.
var completions = map[string]string{
	"bash": `_tributary_%[1]s() {
  local IFS=$'\n'
  COMPREPLY=($("${COMP_WORDS[0]}" --complete "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null))
}
complete -o default -F _tributary_%[1]s %[1]s
`,
	"zsh": `_tributary_%[1]s() {
  local -a found
  found=("${(@f)$(${~words[1]} --complete "${(@)words[2,CURRENT]}" 2>/dev/null)}")
  if [[ -n "$found" ]]; then compadd -- $found; else _files; fi
}
(( $+functions[compdef] )) || { autoload -Uz compinit && compinit }
compdef _tributary_%[1]s %[1]s
`,
	"fish": `function _tributary_%[1]s
  set -l words (commandline -opc) (commandline -ct)
  set -l found ($words[1] --complete $words[2..-1] 2>/dev/null)
  if test -n "$found"
    string join \n -- $found
  else
    __fish_complete_path (commandline -ct)
  end
end
complete -c %[1]s -f -a '(_tributary_%[1]s)'
`,
}

// Run prints the script, which the shell's start-up file evaluates.
func (c *completionCmd) Run(k *kong.Kong) error {
	_, err := fmt.Fprintf(os.Stdout, completions[c.Shell], k.Model.Name)
	return err
}

// complete prints the possible completions of the last word, one per line. They are commands, flags, or the values of
// an enumerated flag or argument.
func complete(w io.Writer, n *kong.Node, words []string) {
	if len(words) == 0 {
		return
	}
	last := len(words) - 1
	var open *kong.Value // the flag whose value comes next
	args := 0            // the number of positional arguments so far
	for _, word := range words[:last] {
		switch {
		case open != nil:
			open = nil
		case strings.HasPrefix(word, "-"):
			open = flagOf(n, word)
		default:
			if sub := child(n, word); sub != nil {
				n = sub
			} else {
				args++
			}
		}
	}
	for _, s := range proposals(n, open, args, words[last]) {
		if strings.HasPrefix(s, words[last]) {
			fmt.Fprintln(w, s)
		}
	}
}

func proposals(n *kong.Node, open *kong.Value, args int, word string) (all []string) {
	switch {
	case open != nil:
		return enum(open)
	case strings.HasPrefix(word, "-"):
		for _, group := range n.AllFlags(true) {
			for _, f := range group {
				all = append(all, "--"+f.Name)
			}
		}
	case args < len(n.Positional):
		return enum(n.Positional[args])
	default:
		for _, c := range n.Children {
			if !c.Hidden {
				all = append(all, c.Name)
			}
		}
	}
	slices.Sort(all)
	return all
}

func enum(v *kong.Value) []string {
	if v.Enum == "" {
		return nil
	}
	return v.EnumSlice()
}

func child(n *kong.Node, name string) *kong.Node {
	for _, c := range n.Children {
		if c.Name == name {
			return c
		}
	}
	return nil
}

// flagOf returns the flag that word names, if that flag takes the next word as its value.
func flagOf(n *kong.Node, word string) *kong.Value {
	for _, group := range n.AllFlags(false) {
		for _, f := range group {
			if !f.IsBool() && (word == "--"+f.Name || f.Short != 0 && word == "-"+string(f.Short)) {
				return f.Value
			}
		}
	}
	return nil
}
