package gossip

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
)

// AnnounceCluster advertises the name of the NATS cluster that this process's broker belongs to, and the port on which
// it accepts routes from other brokers. It must be called before Run.
func (m *Member) AnnounceCluster(name string, port int) error {
	if !validName(name) || port < 1 || port > math.MaxUint16 {
		return fmt.Errorf("gossip: cluster %.70q with route port %d: want 1 to 64 letters, digits, - and _, and a port from 1 to 65535", name, port)
	}
	m.table.self.Cluster, m.table.self.Route = name, uint16(port)
	return nil
}

// Routes returns the route addresses (HOST:PORT) of the other live brokers in the announced cluster.
func (m *Member) Routes() []string {
	var routes []string
	for _, n := range brokers(m.table.nodes()) {
		if host, _, err := net.SplitHostPort(n.NATS); err == nil && n.Cluster == m.table.self.Cluster && n.Name != m.opts.Name {
			routes = append(routes, net.JoinHostPort(host, fmt.Sprint(n.RoutePort)))
		}
	}
	return routes
}

// FindBroker returns the NATS address of a random live broker among nodes. It fails if there is none, or if the live
// brokers do not share one store, which would split the processes between them.
func FindBroker(nodes []Node) (string, error) {
	alive := brokers(nodes)
	if why := describeSplit(alive); why != "" {
		return "", errors.New(why)
	}
	if len(alive) > 0 {
		return alive[rand.IntN(len(alive))].NATS, nil
	}
	for _, n := range nodes {
		if n.NATS != "" {
			return "", fmt.Errorf("the broker, node %s at %s, is %s for %.1f s", n.Name, n.NATS, n.State, n.Seconds)
		}
	}
	return "", errors.New("no member of the cluster is a broker")
}

// brokers returns the nodes that run a live broker, one for each NATS address.
func brokers(nodes []Node) []Node {
	var alive []Node
	for _, n := range nodes {
		if n.NATS != "" && n.State == Alive && !slices.ContainsFunc(alive, func(b Node) bool { return b.NATS == n.NATS }) {
			alive = append(alive, n)
		}
	}
	return alive
}

// describeSplit returns an error message if the brokers do not share one store, and "" if they do.
func describeSplit(brokers []Node) string {
	if len(brokers) < 2 || !slices.ContainsFunc(brokers, func(b Node) bool { return b.Cluster == "" || b.Cluster != brokers[0].Cluster }) {
		return ""
	}
	at, keep := make([]string, len(brokers)), "one"
	for i, b := range brokers {
		if at[i] = b.NATS; b.Cluster != "" {
			at[i], keep = fmt.Sprintf("%s (--cluster %s)", b.NATS, b.Cluster), "those of one --cluster"
		}
	}
	return fmt.Sprintf("the cluster has several brokers, at %s; stop all but %s", strings.Join(at, " and "), keep)
}

// changeLog logs how the member list has changed since the previous call of write.
type changeLog struct {
	states        map[string]string // by node
	trouble, told string            // the conflict found by the previous call, and the last one that was logged
}

func (d *changeLog) write(log *slog.Logger, nodes []Node) {
	states := map[string]string{}
	for _, n := range nodes {
		if states[n.Name] == Alive {
			continue // another process of that node lives
		}
		states[n.Name] = n.State
		if before := d.states[n.Name]; before != n.State && (before != "" || n.State == Alive) {
			log.Info("node is "+n.State, "node", n.Name, "role", n.Role, "addr", n.Addr)
		}
	}
	d.states = states
	// A member that has just restarted is listed twice until its old process is declared dead, so a conflict is logged
	// only when it is found twice in a row.
	t := trouble(nodes)
	if t == d.trouble && t != d.told {
		d.told = t
		if t != "" {
			log.Warn(t)
		}
	}
	d.trouble = t
}

// trouble describes a conflict in the cluster: brokers with separate stores, or two live processes with one node name.
// It returns "" if there is none.
func trouble(nodes []Node) string {
	if why := describeSplit(brokers(nodes)); why != "" {
		return why
	}
	for i, n := range nodes {
		for _, other := range nodes[:i] {
			if n.Name == other.Name && n.State == Alive && other.State == Alive {
				return fmt.Sprintf("two processes are node %s, at %s and %s; stop one, or give it another --name", n.Name, other.Addr, n.Addr)
			}
		}
	}
	return ""
}
