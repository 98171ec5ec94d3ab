package cli

import (
	"slices"

	"github.com/alecthomas/kong"
)

// ignoreVariables detaches flags from their environment variables, for each command that lists them in a method
// FlagsWithoutVariables. The tag env:"-" cannot do that for a flag that other commands share.
func ignoreVariables(k *kong.Kong) error {
	for _, node := range k.Model.Leaves(false) {
		if !node.Target.CanAddr() {
			continue
		}
		command, ok := node.Target.Addr().Interface().(interface{ FlagsWithoutVariables() []string })
		for _, flag := range node.Flags {
			if ok && slices.Contains(command.FlagsWithoutVariables(), flag.Name) {
				flag.Envs = nil
				flag.Tag.Envs = nil
			}
		}
	}
	return nil
}
