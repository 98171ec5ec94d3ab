package serve

import (
	"cmp"
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"tributary/cluster/gossip"
	"tributary/cmd/internal/frontend/cli"
	"tributary/internal/server/prom"
)

// BrokerCmd is the command `broker`, which runs a NATS broker without a parameter server.
type BrokerCmd struct {
	Dir    string `help:"Folder for the broker's store." default:"data/broker" type:"path"`
	Name   string `help:"Name of this broker in the list of nodes (default: broker; in a cluster, followed by host and route port)." placeholder:"NAME"`
	Gossip string `help:"Join the cluster's gossip, listening here." placeholder:"HOST:PORT"`
	metricsFlags
	listenFlags
	routeFlags
	cli.Cluster
	cli.Log
}

// Run runs the broker until ctx is canceled.
func (c *BrokerCmd) Run(ctx context.Context) error {
	log := c.New()
	if err := c.checkRoutes(); err != nil {
		return err
	}
	c.Name = cmp.Or(c.Name, c.defaultName())
	o, err := c.options(c.Dir, c.Token, log)
	if err != nil {
		return err
	}
	if o.Keys != nil {
		c.GossipKey = cmp.Or(c.GossipKey, cli.Secret(o.Keys.Creds.GossipKey))
	}
	m, err := c.Member(c.Gossip, c.Name, gossip.Broker, log)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	b, err := c.start(ctx, o, m, func() { g.Go(func() error { return m.Run(ctx) }) })
	if err != nil {
		cancel()
		return cmp.Or(g.Wait(), err)
	}
	c.printAddresses(b)
	g.Go(func() error { return cli.ServeHealth(ctx, c.Dir, log, b.Ready) })
	g.Go(func() error {
		return c.metricsFlags.serve(ctx, c.Dir, []cli.Secret{c.Token, c.Password}, func() prom.Source { return brokerSource{b} }, b.Ready, log)
	})
	return errors.Join(g.Wait(), b.Close())
}
