package ctl

import (
	"bufio"
	"errors"
	"os"

	"tributary/cluster/metrics"
)

// DecisionsCmd makes one decisions.jsonl of those of several servers.
type DecisionsCmd struct {
	Files []string `arg:"" help:"The job's decisions.jsonl of each server." type:"path"`
}

func (c *DecisionsCmd) Run() error {
	out := bufio.NewWriter(os.Stdout)
	return errors.Join(metrics.Merge(out, c.Files), out.Flush())
}
