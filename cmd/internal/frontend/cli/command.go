package cli

import (
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/alecthomas/kong"

	"tributary/cmd/internal/local/trials"
	"tributary/worker"
)

// TrialCommand holds the command that a hyper-parameter search runs for each trial: the words after "--" in `tune
// --over lr=0.1..1 -- python train.py`. Subcommands that accept such a command embed this type.
type TrialCommand struct {
	Command []string `kong:"-"`
}

func (c *TrialCommand) trialCommand() *TrialCommand { return c }

// TrialRunner returns a runner that executes c.Command for trials and writes to dir, or nil if c.Command is empty.
func (c *TrialCommand) TrialRunner(dir string) (worker.TrialRunner, error) {
	if len(c.Command) == 0 {
		return nil, nil
	}
	r, err := trials.New(c.Command, dir)
	if err != nil {
		return nil, err
	}
	return r, nil
}

// parse parses args. If the selected subcommand embeds [TrialCommand], the words after "--" go into its Command field.
// A single word that is no program or script is parsed normally, so that `up -- -job.yaml` still names a job file.
func parse(p *kong.Kong, args []string) (*kong.Context, error) {
	args = shieldIntegers(p.Model.Node, args)
	end := slices.Index(args, "--")
	if end < 0 || end == len(args)-1 {
		return p.Parse(args)
	}
	command := args[end+1:]
	if _, err := exec.LookPath(command[0]); err != nil && len(command) == 1 && !slices.Contains([]string{".py", ".sh"}, filepath.Ext(command[0])) {
		return p.Parse(args)
	}
	target := trialCommandOf(p.Model.Node, args)
	if target == nil {
		return p.Parse(args)
	}
	k, err := p.Parse(args[:end])
	target.Command = command
	return k, err
}

// trialCommandOf returns the [TrialCommand] of the subcommand that args select, or nil. It walks the command tree
// instead of parsing args, because kong would skip flags that name files when it parsed args a second time.
func trialCommandOf(node *kong.Node, args []string) *TrialCommand {
	for _, child := range node.Children {
		if len(args) > 0 && (child.Name == args[0] || slices.Contains(child.Aliases, args[0])) {
			return trialCommandOf(child, args[1:])
		}
	}
	if node.Target.CanAddr() {
		if taker, ok := node.Target.Addr().Interface().(interface{ trialCommand() *TrialCommand }); ok {
			return taker.trialCommand()
		}
	}
	return nil
}
