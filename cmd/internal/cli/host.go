package cli

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"os"
	"strconv"

	"tributary/cmd/internal/attach"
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
func (c *WorkerAttach) sharing() attach.Sharing {
	process, err := strconv.Atoi(os.Getenv("TRIBUTARY_LOCAL_RANK"))
	if err != nil {
		return attach.Sharing{}
	}
	broker := c.Broker
	broker.Token, broker.GossipKey = "", ""
	listed := attach.MachinesOfLauncher().HasBrokers(c.NATS)
	if listed {
		broker.NATS = ""
	}
	access, _ := json.Marshal(hostAccess{c.Direct, broker, string(c.Token), string(c.GossipKey), listed}) // Flags always encode.
	return attach.Sharing{Host: os.Getenv(attach.HostVariable), Process: process, Access: string(access)}
}

// StartHost starts the workers that the scripts of `tributary run --machines` share.
func StartHost(machines attach.Machines, log *slog.Logger, say func(string, ...any)) (*attach.Host, error) {
	connect := func(ctx context.Context, encoded string) (attach.Options, io.Closer, error) {
		var access hostAccess
		if err := json.Unmarshal([]byte(encoded), &access); err != nil {
			return attach.Options{}, nil, err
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
	return attach.StartHost(attach.HostOptions{Connect: connect, Name: name, Say: say})
}
