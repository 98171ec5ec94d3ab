package ctl

import (
	"context"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/cmd/internal/cli"
	"tributary/cmd/internal/localrun"
)

// defaultBroker is the address that commands use if no flag names a cluster.
var defaultBroker = strings.TrimPrefix(nats.DefaultURL, "nats://")

// findRun returns the job's run in the working directory, unless the flags name a cluster or the default broker is up.
func findRun(flags *cli.Broker, job string) *localrun.Run {
	if flags.NamesCluster() {
		return nil
	}
	run := localrun.Find(job)
	if run == nil || listens(defaultBroker) {
		return nil
	}
	return run
}

func listens(address string) bool {
	conn, err := net.DialTimeout("tcp", address, time.Second)
	if err == nil {
		conn.Close() // Nothing was sent.
	}
	return err == nil
}

func connectTo(run *localrun.Run, flags *cli.Broker) error {
	cli.Waiting("using the run in " + run.Dir)
	return run.Access(flags)
}

// findActiveRun returns the result of [findRun] if that run is active. Otherwise the command waits for the default broker,
// which may be starting.
func findActiveRun(flags *cli.Broker, job string) *localrun.Run {
	run := findRun(flags, job)
	if run == nil || run.Active() {
		return run
	}
	cli.Waiting(fmt.Sprintf("the run in %s has ended, and this command needs a cluster; the run's own command starts it again", run.Dir))
	return nil
}

// useActiveRun points the flags at the job's active run, if there is one.
func useActiveRun(flags *cli.Broker, job string) error {
	if run := findActiveRun(flags, job); run != nil {
		return connectTo(run, flags)
	}
	return nil
}

// useRun is [useActiveRun] for a command that can also read a run that has ended. It returns the job of such a run, or
// nil if the command must connect with the flags.
func useRun(ctx context.Context, flags *cli.Broker, job string) (*localrun.SavedJob, error) {
	run := findRun(flags, job)
	switch {
	case run == nil:
		return nil, nil
	case run.Active():
		return nil, connectTo(run, flags)
	}
	cli.Waiting(fmt.Sprintf("using the run in %s, which has ended", run.Dir))
	return run.Open(ctx, job)
}
