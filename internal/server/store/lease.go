package store

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"tributary/cluster/authority"
	"tributary/internal/core/protocol"
)

// Lease is the JSON value of a node's lease in the store, in which the node announces its versions, memory and
// location.
type Lease struct {
	protocol.ProgramVersions
	Leaving bool   `json:"leaving,omitempty"`
	Memory  int64  `json:"memory,omitempty"`
	Lock    string `json:"lock,omitempty"`    // ID of the lock on its folder
	Where   string `json:"where,omitempty"`   // process, host and folder, for messages
	Release string `json:"release,omitempty"` // of its program, for messages
	Unfit   string `json:"unfit,omitempty"`   // why it cannot work, if its disk or its link fails
	Standby bool   `json:"standby,omitempty"` // it takes shards only if the other servers cannot hold them
	// TrainingMachines is the number of machines that run its jobs' workers, if its own machine is one of them.
	TrainingMachines int `json:"training_machines,omitempty"`
}

// Server is a live node, the versions of its program and the memory that it may use.
type Server struct {
	Name     string
	Versions protocol.ProgramVersions
	Memory   int64  // in bytes; 0 if unknown
	Leaving  bool   // it takes no jobs
	Release  string // of its program; "" if unknown
	Unfit    string // why it cannot work and takes no jobs; "" if it is fit
	Standby  bool   // see [Lease]

	TrainingMachines int // see [Lease]
}

// Servers returns the nodes whose lease is alive, sorted by name.
func Servers(ctx context.Context, a authority.Authority) ([]Server, error) {
	entries, err := a.List(ctx, NodePrefix)
	if err != nil {
		return nil, fmt.Errorf("list nodes: %w", err)
	}
	var servers []Server
	for _, e := range entries {
		var l Lease
		_ = json.Unmarshal(e.Value, &l) // An unreadable lease has no versions, so its server gets no job.
		servers = append(servers, Server{strings.TrimPrefix(e.Key, NodePrefix), l.ProgramVersions,
			l.Memory, l.Leaving, l.Release, l.Unfit, l.Standby, l.TrainingMachines})
	}
	return servers, nil
}

// Nodes returns the names of the nodes whose lease is alive, sorted.
func Nodes(ctx context.Context, a authority.Authority) ([]string, error) {
	servers, err := Servers(ctx, a)
	var names []string
	for _, s := range servers {
		names = append(names, s.Name)
	}
	return names, err
}
