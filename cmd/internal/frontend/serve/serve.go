// Package serve implements the commands that run the processes of a cluster: serve, broker, keys and health.
package serve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/sync/errgroup"

	"tributary/cluster/authority"
	"tributary/cluster/gossip"
	"tributary/cmd/internal/frontend/cli"
	"tributary/comm/broker"
	"tributary/comm/keys"
	"tributary/internal/base/shell"
	"tributary/internal/server/cluster"
	"tributary/internal/server/node"
	"tributary/internal/server/prom"
	"tributary/job"
)

// Cmd is the command `serve`, which runs one parameter server.
type Cmd struct {
	Name         string         `help:"Name of this server, unique in the cluster (default: the one it had in this folder, or the host's name and a number)." placeholder:"NAME"`
	Dir          string         `help:"Folder for checkpoints; a restarted server needs its own again." default:"data" type:"path"`
	Report       string         `help:"Where metrics of the jobs coordinated here are written (default: DIR/JOB)." type:"path" placeholder:"DIR"`
	Embed        bool           `help:"Run a broker in this process, too."`
	LeaseTTL     time.Duration  `help:"Time without a heartbeat after which this server gets no new jobs and its name is released." default:"3s"`
	LeaveTimeout *time.Duration `help:"On SIGTERM or Ctrl-C, longest time for moving jobs to other servers, or stopping them at a checkpoint; 0 ends at once (default: as long as the move makes progress)." placeholder:"TIME"`
	Capacity     job.Bytes      `help:"Memory for shards, as in 8GiB (default: the limit of this process)." placeholder:"BYTES"`
	OneMachine   bool           `help:"Assume that all servers share a disk and exit together." hidden:""`
	Gossip       string         `help:"Join the cluster's gossip, listening here; --join then finds the broker." placeholder:"HOST:PORT"`
	DirectAt     string         `help:"Listen address for direct connections from workers, unless --direct is off." default:"127.0.0.1:0" placeholder:"HOST:PORT"`
	EOF          bool           `name:"until-eof" help:"Stop when standard input ends." hidden:""`
	Slow         int            `help:"Slow shards down by this factor, for tests." default:"1" hidden:""`
	metricsFlags
	listenFlags
	cli.Trace
	cli.Direct
	cli.Broker
	cli.Log
}

// Run runs the server until ctx is canceled and its jobs have moved or stopped. With --gossip, the server joins the
// gossip group at once, to find the broker. It leaves the group as soon as it stops, so other members notice at once.
func (c *Cmd) Run(ctx context.Context) error {
	log := c.New()
	var node atomic.Pointer[cluster.Node]
	asked := ctx
	ctx, cancel := cli.UntilEOF(context.WithoutCancel(asked), c.EOF)
	defer cancel()
	left := make(chan error, 1)
	defer context.AfterFunc(asked, func() {
		left <- c.leave(node.Load(), log)
		cancel()
	})()
	var err error
	if c.Name, err = cli.KeptName(c.Dir, c.Name, "ps", log); err != nil {
		return err
	}
	cli.LimitMemory(int64(c.Capacity))
	var embedded broker.Options
	if c.Embed {
		if embedded, err = c.options(filepath.Join(c.Dir, "broker"), c.Token, log); err != nil {
			return err
		}
		if embedded.Keys != nil {
			c.Creds = cmp.Or(c.Creds, embedded.Keys.Creds.Path)
		}
	}
	m, err := c.Member(c.Gossip, c.Name, gossip.Server, log)
	if err != nil {
		return err
	}
	var b *broker.Broker
	if c.Embed {
		if b, err = startBroker(embedded); err != nil {
			return err
		}
		defer b.Close()
		c.NATS = b.URL()
		if err := announce(m, b.URL()); err != nil {
			return err
		}
		c.printAddresses(b)
	}
	g, ctx := errgroup.WithContext(ctx)
	if m != nil {
		c.Seen = m
		g.Go(func() error { return m.Run(ctx) })
	}
	ready := func() error {
		if b != nil && b.CheckCertificate() != nil {
			return b.CheckCertificate()
		}
		if n := node.Load(); n != nil {
			return n.Ready()
		}
		return fmt.Errorf("node %s waits for the broker", c.Name)
	}
	g.Go(func() error { return cli.ServeHealth(ctx, c.Dir, log, ready) })
	g.Go(func() error {
		return c.metricsFlags.serve(ctx, c.Dir, []cli.Secret{c.Token, c.Password}, func() prom.Source {
			if n := node.Load(); n != nil && b != nil {
				return embeddingSource{n, b}
			} else if n != nil {
				return n
			}
			return nil
		}, ready, log)
	})
	g.Go(func() error {
		defer cancel()
		link, err := c.Broker.Connect(ctx, c.Name, log)
		if err != nil {
			return err
		}
		notes, err := c.Trace.Open()
		if err != nil {
			return errors.Join(err, link.Close())
		}
		o := cluster.Options{Name: c.Name, Dir: c.Dir, Report: c.Report, Logger: log, LeaseTTL: c.LeaseTTL, Slow: c.Slow,
			Memory: cmp.Or(int64(c.Capacity), cli.Memory()), OneMachine: c.OneMachine, Trace: notes}
		o.Wait, o.Admitted = c.Wait, func() (err error) {
			if err = cli.KeepName(c.Dir, c.Name); err == nil {
				fmt.Fprintf(os.Stderr, "parameter server %s is up, broker %s\n", c.Name, c.At())
			}
			return err
		}
		if c.Direct.Direct != "off" {
			c.WarnOfTrust(log)
			e, address, err := link.Listen(c.DirectAt, c.Broker, c.Trust, log)
			if err != nil {
				return errors.Join(err, link.Close())
			}
			o.Direct, o.Grant, o.DialWithToken = address, e.Grant, c.Direct.Dialer(link, c.Broker, c.Name)
			g.Go(func() error { return e.Run(ctx) })
		}
		err = RunNode(ctx, link, o, node.Store)
		return errors.Join(err, link.Close(), notes.Close())
	})
	err = g.Wait()
	select {
	case loss := <-left:
		return cmp.Or(loss, err)
	default:
		return err
	}
}

// leave moves the jobs of node n to other servers, and returns an error if that loses steps. n may be nil.
func (c *Cmd) leave(n *cluster.Node, log *slog.Logger) error {
	limit := c.LeaveTimeout
	if n == nil || limit != nil && *limit <= 0 || c.OneMachine {
		return nil
	}
	ctx, howLong := context.Background(), "as long as that makes progress"
	if limit != nil {
		var cancel func()
		ctx, cancel = context.WithTimeoutCause(ctx, *limit, fmt.Errorf("--leave-timeout %v has passed; raise it, or leave it out", *limit))
		defer cancel()
		howLong = fmt.Sprintf("up to %v (--leave-timeout)", *limit)
	}
	slow := time.AfterFunc(time.Second, func() {
		fmt.Fprintf(os.Stderr, "%s waits for its jobs to reach a checkpoint and move, %s\n", c.Name, howLong)
	})
	defer slow.Stop()
	err := n.Leave(ctx)
	if err == nil || errors.Is(err, node.ErrStepsLost) {
		return err
	}
	log.Warn("jobs that have not moved continue on their backups, or else from their latest checkpoint", "err", err)
	return nil
}

// RunNode runs a server node on link until ctx is canceled. If the brokers lose the coordination store, it starts a new
// node. The callback up receives each node before the node runs, when the cluster may still refuse the node's name.
func RunNode(ctx context.Context, link *cli.Link, o cluster.Options, up func(*cluster.Node)) error {
	for {
		err := serveStore(ctx, link, o, up)
		if !errors.Is(err, authority.ErrStoreLost) {
			return err
		}
		o.Logger.Error("the brokers' store is lost; checkpoints stay on this disk for tributary restore")
		if o.LostAt, err = link.Reopen(ctx, o.Logger); err != nil {
			return err
		}
	}
}

// serveStore runs a node as [RunNode] does, until the link's store is lost.
func serveStore(ctx context.Context, link *cli.Link, o cluster.Options, up func(*cluster.Node)) error {
	auth, err := link.Authority(ctx)
	if err != nil {
		return err
	}
	o.Data, o.Control, o.Auth, o.Release = link.Data, link.Control, auth, cli.Release()
	n, err := cluster.NewNode(o)
	if err != nil {
		return err
	}
	svc, err := n.Serve(link.NATS())
	if err != nil {
		return err
	}
	defer svc.Stop() // Stop fails only if the connection is already closed.
	up(n)
	return n.Run(ctx)
}

type listenFlags struct {
	Host      string     `help:"Address the broker listens on." default:"127.0.0.1"`
	Port      int        `help:"Port the broker listens on; 0 takes a free one." default:"4222"`
	User      string     `help:"User that clients of the broker must name." env:"TRIBUTARY_BROKER_USER" placeholder:"NAME"` // The variable is not TRIBUTARY_USER, because deploy/ uses that name for another purpose.
	Password  cli.Secret `help:"The user's password, or @FILE."`
	Keys      string     `help:"Use TLS and admit the holders of credentials files, with the folder DIR/broker from the command keys." type:"path" placeholder:"DIR"`
	WebSocket int        `name:"websocket" help:"Also accept WebSocket clients on this port, such as 443." placeholder:"PORT"`
	Plaintext bool       `help:"Allow a --host that other machines reach without --keys. The network can then read the token or password, and all models."`
}

func (l listenFlags) options(dir string, token cli.Secret, log *slog.Logger) (o broker.Options, err error) {
	o = broker.Options{Host: l.Host, Port: l.Port, WebSocket: l.WebSocket, User: l.User, Password: string(l.Password), Token: string(token),
		OwnToken: broker.TokenOfUser, Plaintext: l.Plaintext, StoreDir: dir, Logger: log}
	if l.Keys != "" {
		o.Keys, err = keys.ReadBroker(l.Keys, time.Now())
	}
	return o, err
}

// startBroker is [broker.Start], with the commands that help if the broker lacks TLS.
func startBroker(o broker.Options) (*broker.Broker, error) {
	b, err := broker.Start(o)
	if !errors.Is(err, broker.ErrPlaintext) {
		return b, err
	}
	host := strings.Trim(o.Host, "[]")
	if ip, bad := netip.ParseAddr(host); bad == nil && ip.IsUnspecified() {
		host, _ = os.Hostname() // The user sees the command, and can correct it.
	}
	address := net.JoinHostPort(host, strconv.Itoa(cmp.Or(max(o.Port, 0), nats.DefaultPort)))
	return nil, fmt.Errorf("%w; add --plaintext if you trust the network, or give it --keys secure/broker and no token, after: tributary keys secure --address %s",
		err, shell.Quote(address))
}

func (l listenFlags) printAddresses(b *broker.Broker) {
	fmt.Fprintf(os.Stderr, "broker at %s\n", b.URL())
	if l.WebSocket != 0 {
		fmt.Fprintf(os.Stderr, "WebSocket at %s\n", b.WebSocketURL())
	}
}

// announce publishes the broker's address through the gossip member m, which may be nil.
func announce(m *gossip.Member, at string) error {
	u, err := url.Parse(at)
	if err != nil || m == nil {
		return err
	}
	host := u.Hostname()
	if ip, err := netip.ParseAddr(host); err == nil && ip.IsUnspecified() {
		host = ""
	} else if (host == "localhost" || err == nil && ip.IsLoopback()) && !m.Local() {
		return fmt.Errorf("the broker is advertised at %s, which other machines cannot reach; add --host 0.0.0.0, or gossip on 127.0.0.1, too", u.Host)
	}
	return m.Announce(net.JoinHostPort(host, u.Port()))
}
