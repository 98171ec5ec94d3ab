package web

import (
	"tributary/fedopt"
	"tributary/job"
)

const (
	maxNodes = 512  // A job has no more nodes, but a damaged job file may.
	maxEdges = 2048 // More edges than these would only fill the picture.
)

// network is the topology of a decentralized job.
type network struct {
	Topology string   `json:"topology"`
	Nodes    int      `json:"nodes"`
	Directed bool     `json:"directed"`
	Edges    [][2]int `json:"edges"` // pairs of sender and receiver; empty if there are too many to draw
}

// networkOf returns the topology of the job s, or nil if it has no valid one.
func networkOf(s *job.Spec) *network {
	d := &s.Decentralized
	if !s.IsDecentralized() || d.Nodes < 2 || d.Nodes > maxNodes {
		return nil
	}
	topology, err := fedopt.NewTopology(d.Topology, d.Nodes, d.Edges, s.Seed)
	if err != nil {
		return nil
	}
	n := &network{Topology: d.Topology, Nodes: d.Nodes, Directed: topology.Directed}
	for receiver, senders := range topology.Neighbours {
		for _, sender := range senders {
			if topology.Directed || sender < receiver {
				n.Edges = append(n.Edges, [2]int{sender, receiver})
			}
		}
	}
	if len(n.Edges) > maxEdges {
		n.Edges = [][2]int{}
	}
	return n
}
