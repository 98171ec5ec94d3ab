package ctl

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"text/tabwriter"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cluster/gossip"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/internal/core/protocol"
	"tributary/internal/core/watch"
)

// NodesCmd lists the cluster's processes.
type NodesCmd struct {
	follow.ClusterFlags
	JSON bool `name:"json" help:"Print JSON."`
}

// listed is a process with the shards and coordinators that it hosts according to the jobs' records.
type listed struct {
	gossip.Node
	Shards      map[string][]int `json:"shards"`            // the IDs of the shards that it owns, by job name
	Backups     map[string][]int `json:"backups,omitempty"` // the IDs of the shards that it backs up, by job name
	Coordinates []string         `json:"coordinates"`       // the names of the jobs that it coordinates
	Leaving     bool             `json:"leaving,omitempty"`
	Unfit       string           `json:"unfit,omitempty"` // why the server cannot work
	// Versions holds a live server's versions of the wire protocol and of the floating-point arithmetic (numerics).
	Versions *protocol.ProgramVersions `json:"versions,omitempty"`
}

// Run prints the cluster's processes. If the broker is unreachable, it omits their shards. Without gossip, it lists
// only the parameter servers that the broker knows.
func (c *NodesCmd) Run(ctx context.Context) error {
	if _, err := locate(&c.ClusterFlags, query{}); err != nil {
		return err
	}
	seen, err := c.Guest(cli.Log{Level: "error"}.New())
	if err != nil {
		return err
	}
	var nodes []gossip.Node
	if seen != nil {
		if nodes, err = seen.Nodes(ctx); err != nil {
			return err
		}
		c.Seen, c.Wait = seen, 0
	}
	recs, servers, leased, err := c.records(ctx)
	if seen == nil {
		if err != nil {
			return err
		}
		nodes = leased
	}
	all := make([]listed, len(nodes))
	for i, n := range nodes {
		all[i] = hosted(n, recs)
		if k := slices.IndexFunc(servers, func(s admin.Server) bool { return s.Name == n.Name }); k >= 0 {
			all[i].Leaving, all[i].Version, all[i].Versions = servers[k].Leaving, servers[k].Release, &servers[k].Versions
			all[i].Unfit = servers[k].Unfit
		}
	}
	if c.JSON {
		return errors.Join(err, json.NewEncoder(os.Stdout).Encode(all))
	}
	if len(all) == 0 {
		fmt.Fprintln(cli.Out, "no parameter servers; start one with: tributary serve", c.At())
		return nil
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "NODE\tROLE\tADDRESS\tSTATE\tVERSION\tHOSTS")
	for _, n := range all {
		address, state := "-", n.State
		if n.Addr.IsValid() {
			address, state = n.Addr.String(), fmt.Sprintf("%s for %s", n.State, watch.Span(n.Seconds))
		}
		if condition := follow.Condition(admin.Server{Unfit: n.Unfit, Leaving: n.Leaving}); condition != "" {
			state += ", " + condition
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", n.Name, n.Role, address, state, n.version(), n.hosts())
	}
	return errors.Join(w.Flush(), err)
}

// records returns the jobs and the live servers from the coordination store and, without gossip, the states of all servers.
func (c *NodesCmd) records(ctx context.Context) (recs []follow.PlacedJob, servers []admin.Server, leased []gossip.Node, err error) {
	if c.Seen != nil { // Gossip has already listed the processes, so do not wait for an absent broker.
		limited, cancel := context.WithTimeout(ctx, c.Timeout)
		defer cancel()
		ctx = limited
	}
	err = c.WithAnyCluster(ctx, func(ctx context.Context, link *cli.Link, a authority.Authority) (err error) {
		if recs, servers, err = follow.Placements(ctx, a); err == nil && c.Seen == nil {
			leased = follow.Leased(ctx, link.NATS(), servers, recs)
		}
		return err
	})
	if err != nil && c.Seen != nil {
		err = fmt.Errorf("cannot list what the nodes host: %w", err)
	}
	return recs, servers, leased, err
}

func hosted(n gossip.Node, recs []follow.PlacedJob) listed {
	l := listed{Node: n, Shards: map[string][]int{}, Backups: map[string][]int{}, Coordinates: []string{}}
	for _, r := range recs {
		for k, owner := range r.Owners {
			if owner == n.Name {
				l.Shards[r.Name] = append(l.Shards[r.Name], k)
			}
			if b, has := r.Now.Backup(k); has && b.Node == n.Name {
				l.Backups[r.Name] = append(l.Backups[r.Name], k)
			}
		}
		if r.Coordinator == n.Name {
			l.Coordinates = append(l.Coordinates, r.Name)
		}
	}
	return l
}

// version returns the node's release, and adds its protocol and numerics versions if they differ from this program's.
func (l *listed) version() string {
	text := cmp.Or(l.Version, "-")
	if v := l.Versions; v != nil && *v != protocol.OwnVersions() {
		text += fmt.Sprintf(" (protocol %d, numerics %d, federated %d)", v.Wire, v.Numerics, v.Federated)
	}
	return text
}

// hosts describes in words the shards that a node hosts and the jobs that it coordinates.
func (l *listed) hosts() string {
	var parts []string
	for name, shards := range l.Shards {
		text := shardCount(len(shards)) + " of " + name
		if slices.Contains(l.Coordinates, name) {
			text += ", which it coordinates"
		}
		parts = append(parts, text)
	}
	for name, shards := range l.Backups {
		parts = append(parts, "backups for "+shardCount(len(shards))+" of "+name)
	}
	for _, name := range l.Coordinates {
		if len(l.Shards[name]) == 0 {
			parts = append(parts, "coordinates "+name)
		}
	}
	slices.Sort(parts)
	return strings.Join(parts, "; ")
}
