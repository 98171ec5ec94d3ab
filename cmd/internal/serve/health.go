package serve

import (
	"tributary/cmd/internal/cli"
)

// HealthCmd asks a process about itself, for containers and service managers.
type HealthCmd struct {
	Dir string `help:"The --dir of the process." default:"data" type:"path"`
}

// Run succeeds if it serves.
func (c *HealthCmd) Run() error { return cli.AskHealth(c.Dir) }
