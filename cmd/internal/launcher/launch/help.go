package launch

import "tributary/cmd/internal/frontend/cli"

// FlagGroups returns the headings of the command's help.
func (*Cmd) FlagGroups() []cli.FlagGroup {
	return []cli.FlagGroup{
		{Title: "Script", Flags: []string{"nproc", "gpus", "python"}},
		{Title: "Job", Flags: []string{"job", "dir", "ranks", "fresh", "from", "accept-result", "overwrite", "web"}},
		{Title: "Several machines", Flags: []string{"machines", "min-machines", "host", "port", "until-finished", "notice", "trusted-network", "plaintext"}},
		{Title: "Failures", Flags: []string{"bundle", "replicas", "max-restarts", "step-timeout", "drill"}},
	}
}

// Help returns the examples that the command's help shows.
func (*Cmd) Help() string {
	return `Examples:

  tributary run -n 4 train.py --lr 0.01
  tributary run -n 8 --machines a,b,c,d train.py
  tributary run -n 2 --job second --fresh train.py`
}
