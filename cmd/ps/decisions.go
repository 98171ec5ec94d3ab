package main

import (
	"bufio"
	"errors"
	"os"

	"tributary/cluster/metrics"
)

// decisionsCmd makes one decisions.jsonl of those of several servers.
type decisionsCmd struct {
	Files []string `arg:"" help:"The job's decisions.jsonl of each server." type:"path"`
}

func (c *decisionsCmd) Run() error {
	out := bufio.NewWriter(os.Stdout)
	return errors.Join(metrics.Merge(out, c.Files), out.Flush())
}
