package node

import (
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
)

const (
	// machineSockets is the number of sockets with which a machine can fill a fast link.
	machineSockets = 8
	// leastStriped is the number of parameters, 4 MiB in float32, below which further sockets are not worth their cost.
	leastStriped = 1 << 20
)

// socketsFor returns the number of sockets for a worker's direct connection. The more peers a machine has, the fewer
// sockets each needs.
func socketsFor(plan *protocol.Plan, led *ledger.State, servers int) int {
	if plan.Layout.P < leastStriped {
		return 1
	}
	workers := map[string]bool{}
	for _, m := range led.Ranks {
		if m.Worker != "" && len(workers) <= machineSockets {
			workers[m.Worker] = true
		}
	}
	machines := max(servers, plan.Workers, len(workers), len(led.Clients))
	peers := max(1, machines-1)
	return (machineSockets + peers - 1) / peers
}
