package follow

import (
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/alecthomas/kong"

	"tributary/cmd/internal/frontend/cli"
)

// ClusterFlags are the flags of a command that sends requests to a cluster: the broker's address and a timeout. A
// command that needs more time embeds them with a tag such as set:"timeout=30s", which gives the default and the minimum.
type ClusterFlags struct {
	cli.Broker
	Timeout time.Duration `help:"Timeout for an answer." default:"${timeout=5s}"`

	waitIsExplicit    bool
	timeoutIsExplicit bool
}

// AfterApply is called by the parser. It records which flags the user has set, and applies the minimum of the timeout.
func (c *ClusterFlags) AfterApply(parsed *kong.Context) error {
	for _, flag := range parsed.Flags() {
		switch flag.Name {
		case "wait":
			c.waitIsExplicit = isExplicit(parsed, flag)
		case "timeout":
			c.timeoutIsExplicit = isExplicit(parsed, flag)
			least, _ := time.ParseDuration(flag.Tag.Vars["timeout"]) // Without the tag there is no minimum.
			c.RaiseTimeout(least)
		}
	}
	return nil
}

// isExplicit reports whether the command line or an environment variable sets the flag.
func isExplicit(parsed *kong.Context, flag *kong.Flag) bool {
	return slices.ContainsFunc(parsed.Path, func(p *kong.Path) bool { return p.Flag == flag }) ||
		slices.ContainsFunc(flag.Envs, func(name string) bool { return os.Getenv(name) != "" })
}

// WaitIsExplicit reports whether the user has set --wait, and so expects a broker to appear.
func (c *ClusterFlags) WaitIsExplicit() bool { return c.waitIsExplicit }

// RaiseTimeout raises a shorter timeout to least, and says so if the user has set it.
func (c *ClusterFlags) RaiseTimeout(least time.Duration) {
	if c.timeoutIsExplicit && c.Timeout < least {
		cli.Waiting(fmt.Sprintf("the timeout of %v is raised to %v, which is this command's minimum", c.Timeout, least))
	}
	c.Timeout = max(c.Timeout, least)
}
