package ctl

import (
	"bufio"
	"errors"
	"os"

	"tributary/internal/server/metrics"
)

// DecisionsCmd is the command `decisions`, which merges the decision logs of several servers into one.
type DecisionsCmd struct {
	Files []string `arg:"" help:"The job's decisions.jsonl of each server." type:"path"`
}

// Run prints the merged decision log.
func (c *DecisionsCmd) Run() error {
	out := bufio.NewWriter(os.Stdout)
	return errors.Join(metrics.Merge(out, c.Files), out.Flush())
}
