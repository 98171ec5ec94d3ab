package cli

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"os"
	"strconv"

	"tributary/cmd/internal/bridge/training"
)

// hostAccess holds the flags with which a script's child has reached its cluster. A script may name another cluster, or
// other credentials, than its launcher.
type hostAccess struct {
	Direct Direct
	Broker Broker
	// The secrets travel as plain strings, because a [Secret] that begins with @ would be decoded as a file name.
	Token, GossipKey string
	// Listed stands for the launcher's brokers. Scripts that start before and after their replacement share a worker.
	Listed bool
}

// sharing returns how this child reaches the workers of its launcher, if that holds any.
func (c *WorkerAttach) sharing() training.Sharing {
	process, err := strconv.Atoi(os.Getenv("TRIBUTARY_LOCAL_RANK"))
	if err != nil {
		return training.Sharing{}
	}
	broker := c.Broker
	broker.Token, broker.GossipKey = "", ""
	listed := training.MachinesOfLauncher().HasBrokers(c.NATS)
	if listed {
		broker.NATS = ""
	}
	access, _ := json.Marshal(hostAccess{c.Direct, broker, string(c.Token), string(c.GossipKey), listed}) // Flags always encode.
	return training.Sharing{Host: os.Getenv(training.HostVariable), Process: process, Access: string(access)}
}

// StartHost starts the workers that the scripts of `tributary run --machines` share.
func StartHost(machines training.Machines, log *slog.Logger, say func(string, ...any)) (*training.Host, error) {
	connect := func(ctx context.Context, encoded string) (training.Options, io.Closer, error) {
		var access hostAccess
		if err := json.Unmarshal([]byte(encoded), &access); err != nil {
			return training.Options{}, nil, err
		}
		c := WorkerAttach{Direct: access.Direct, Broker: access.Broker}
		c.Token, c.GossipKey = Secret(access.Token), Secret(access.GossipKey)
		c.launcherLog = machines.Log
		c.warned = true
		if access.Listed {
			c.NATS = machines.NATS
		}
		return c.connect(ctx, machines, log)
	}
	name := func() string { return machines.Prefix + DefaultName("run") }
	return training.StartHost(training.HostOptions{Connect: connect, Name: name, Say: say})
}
