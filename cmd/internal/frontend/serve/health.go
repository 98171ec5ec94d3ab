package serve

import (
	"tributary/cmd/internal/frontend/cli"
)

// HealthCmd is the command `health`, a readiness probe for containers and service managers.
type HealthCmd struct {
	Dir string `help:"The --dir of the process." default:"data" type:"path"`
}

// Run returns nil if the broker or server that uses the folder is ready.
func (c *HealthCmd) Run() error { return cli.AskHealth(c.Dir) }
