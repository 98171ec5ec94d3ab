package serve

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"strconv"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/gossip"
	"tributary/cmd/internal/frontend/cli"
	"tributary/comm/broker"
)

// routeFlags holds the flags that make a broker a member of a cluster of brokers.
type routeFlags struct {
	ClusterName string   `name:"cluster" help:"Replicate the store with the other brokers of this cluster; one of three may fail." placeholder:"NAME"`
	Routes      []string `help:"Addresses and route ports of the cluster's brokers (default: found with --join)." placeholder:"HOST:PORT"`
	RoutePort   int      `help:"Port on which this broker listens for the others." default:"6222"`
	Brokers     int      `help:"Number of brokers in the cluster; a longer --routes list overrides it." default:"3"`
}

var notInName = regexp.MustCompile(`[^A-Za-z0-9_-]`)

// defaultName returns a name that is unique in the cluster. It derives from the host and the route port, so a broker
// that loses its folder restarts under the same name, and the other brokers refill its store.
func (f routeFlags) defaultName() string {
	if f.ClusterName == "" {
		return "broker"
	}
	host, _ := os.Hostname() // Without a host name, the port still distinguishes the brokers of one machine.
	return fmt.Sprintf("broker-%.50s-%d", notInName.ReplaceAllString(host, "-"), f.RoutePort)
}

func (c *BrokerCmd) checkRoutes() error {
	switch clustered := c.ClusterName != ""; {
	case !clustered && len(c.Routes) > 0:
		return errors.New("--routes needs the name of the cluster: add --cluster NAME, the same on all brokers")
	case clustered && len(c.Routes) == 0 && c.Gossip == "":
		return errors.New("--cluster needs the other brokers: name them with --routes HOST:PORT,…, or find them with --gossip and --join")
	case clustered && c.Gossip != "" && c.Port < 1:
		return errors.New("--cluster with --gossip announces the broker before it listens: give it a --port other than 0")
	}
	return nil
}

// start starts the broker. If the gossip member m is not nil, start gives m the broker's address to announce, and runs
// m by calling the last argument. In a cluster m runs before the broker starts, because m finds the other brokers.
func (c *BrokerCmd) start(ctx context.Context, o broker.Options, m *gossip.Member, gossips func()) (*broker.Broker, error) {
	if c.ClusterName == "" {
		b, err := startBroker(o)
		if err != nil || m == nil {
			return b, err
		}
		if err := announce(m, b.URL()); err != nil {
			return nil, errors.Join(err, b.Close())
		}
		gossips()
		return b, nil
	}
	o.Name, o.Cluster = c.Name, broker.Cluster{Name: c.ClusterName, Size: max(c.Brokers, len(c.Routes)), Port: c.RoutePort, Routes: c.Routes}
	if m != nil {
		url := "nats://" + net.JoinHostPort(c.Host, strconv.Itoa(c.Port))
		if err := errors.Join(announce(m, url), m.AnnounceCluster(c.ClusterName, c.RoutePort)); err != nil {
			return nil, err
		}
		gossips()
	}
	for told := time.Now(); len(o.Cluster.Routes) == 0; { // One route is enough, because that broker reports the others.
		if !admin.Sleep(ctx, 100*time.Millisecond) {
			return nil, ctx.Err()
		}
		if o.Cluster.Routes = m.Routes(); time.Since(told) > 5*time.Second {
			told = time.Now()
			cli.Waiting("waiting for another broker of cluster " + c.ClusterName + " to join the gossip")
		}
	}
	return startBroker(o)
}
