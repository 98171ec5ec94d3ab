// Package webcmd implements the command web, and serves the live page of the commands up and run.
package webcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/frontend/web"
	"tributary/cmd/internal/local/rundir"
	"tributary/comm/broker"
	"tributary/internal/base/guard"
	"tributary/internal/base/shell"
)

// PageFlags are the flags that set the address of the web page and control access to it.
type PageFlags struct {
	Page string `name:"http" help:"Address of the page; if the port is in use, the next free one is taken." default:"127.0.0.1:8470" placeholder:"HOST:PORT"`
	cli.HTTP
}

// ExtraPorts is the number of following ports that are tried if the requested port is in use.
const ExtraPorts = 50

// Page is a running HTTP server for the web page.
type Page struct {
	*web.Server
	address   string
	elsewhere string // an ssh tunnel command for remote viewers; empty unless the server listens on loopback
	stop      context.CancelFunc
	ended     chan error
}

// Serve starts an HTTP server for s, which runs until ctx is canceled or the page is closed. The argument broker is the
// NATS broker's token. Serve fails if viewers would log in with that same token.
func (f *PageFlags) Serve(ctx context.Context, s *web.Server, broker cli.Secret, log *slog.Logger) (*Page, error) {
	l, g, err := f.Listen(f.Page, ExtraPorts, broker)
	if err != nil {
		return nil, err
	}
	address := guard.Address(l, g.Token)
	if f.HTTPToken != "" { // The address may end up in a log, so it must not contain the user's token.
		address = guard.Address(l, "TOKEN") + " with the token of --http-token"
	}
	p := &Page{Server: s, address: address, ended: make(chan error, 1)}
	if a, ok := l.Addr().(*net.TCPAddr); ok && a.IP.IsLoopback() {
		p.elsewhere = tunnel(a.Port)
	}
	ctx, p.stop = context.WithCancel(ctx)
	go func() { p.ended <- g.Serve(ctx, l, s.Handler(), log) }() // runs until the page is closed
	return p, nil
}

// tunnel returns the ssh command that forwards the page's port to another machine.
func tunnel(port int) string {
	host, err := os.Hostname()
	if err != nil {
		host = "HOST"
	}
	if u, err := user.Current(); err == nil {
		host = u.Username + "@" + host
	}
	return fmt.Sprintf("ssh -L %d:127.0.0.1:%d %s", port, port, shell.Quote(host))
}

// Announce prints the page's URL through say.
func (p *Page) Announce(say func(format string, args ...any)) {
	say("watch it at    %s", p.address)
	if p.elsewhere != "" {
		say("from elsewhere %s, then the same address", p.elsewhere)
	}
}

// Close sends the final state to the open browsers and stops the HTTP server.
func (p *Page) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	p.End(ctx)
	p.stop()
	return <-p.ended
}

// Cmd is the command `web`, which shows run folders and the jobs of a cluster in a browser.
type Cmd struct {
	Folders []string `arg:"" optional:"" name:"folder" help:"Run folders, or folders that contain runs (default: runs)." type:"path"`
	PageFlags
	cli.Broker
	cli.Log
}

// Run serves the page until ctx is canceled.
func (c *Cmd) Run(ctx context.Context) error {
	log := c.New()
	s := &web.Server{Folders: c.Folders, Dial: DialRun(ctx, log)}
	if len(s.Folders) == 0 {
		s.Folders = []string{"runs"}
	}
	for _, name := range c.Folders {
		if st, err := os.Stat(name); err != nil {
			return err
		} else if !st.IsDir() {
			return fmt.Errorf("%s is not a folder: name a run folder, or a folder that contains runs", name)
		}
	}
	if c.NamesCluster() {
		link, err := c.Connect(ctx, "tributary web", log)
		if err != nil {
			return err
		}
		defer link.Close() // The error does not matter, because the connection only reads.
		if s.Cluster, err = ClusterSource(ctx, link, c.Broker); err != nil {
			return err
		}
	}
	p, err := c.Serve(ctx, s, c.Token, log)
	if err != nil {
		return err
	}
	p.Announce(func(format string, args ...any) { fmt.Printf(format+"\n", args...) })
	return <-p.ended // The server ends with ctx or with an error.
}

// DialRun returns an implementation of [web.Server.Dial], which connects to the broker of the run in a folder. It reads
// only a port number and a token from the folder and dials 127.0.0.1, so a folder cannot direct it to another machine.
func DialRun(ctx context.Context, log *slog.Logger) func(string) (web.Cluster, func()) {
	return func(dir string) (web.Cluster, func()) {
		f, err := os.Open(filepath.Join(dir, rundir.PortFile))
		if err != nil {
			return nil, nil
		}
		defer f.Close()
		b, err := io.ReadAll(io.LimitReader(f, 16))
		port, perr := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 16)
		if cmp.Or(err, perr) != nil {
			return nil, nil
		}
		records := broker.Records(rundir.StoreOfUp(dir))
		if !rundir.Exists(records) {
			records = broker.Records(rundir.StoreOfRun(dir))
		}
		access := cli.Broker{NATS: fmt.Sprintf("nats://127.0.0.1:%d", port), Records: records, Wait: time.Second}
		link, err := access.Connect(ctx, "tributary web", log)
		if err != nil {
			return nil, nil
		}
		c, err := ClusterSource(ctx, link, access)
		if err != nil {
			link.Close()
			return nil, nil
		}
		return c, func() { link.Close() }
	}
}

// ClusterSource returns a [web.Cluster] that queries the jobs of the cluster behind link. The commands that the page
// suggests reach the cluster by the flags in broker.
func ClusterSource(ctx context.Context, link *cli.Link, broker cli.Broker) (web.Cluster, error) {
	a, err := link.Authority(ctx)
	if err != nil {
		return nil, err
	}
	return &asked{link: link, auth: a, flags: follow.ClusterFlags{Broker: broker}, pollers: map[string]*jobPoller{}}, nil
}
