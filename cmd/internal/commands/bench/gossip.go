package bench

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"tributary/cluster/gossip"
	"tributary/cmd/internal/commands/bench/stats"
)

// benchGossipCmd measures how long a cluster takes to detect that a member was killed. This process is the observing
// member, and the others are child processes.
type benchGossipCmd struct {
	Members int `help:"Number of members, including this process." default:"5"`
	Kills   int `help:"Number of times that a member is killed." default:"20"`
}

// Run prints the median and the range of the times from a kill to its detection.
func (c *benchGossipCmd) Run(ctx context.Context) error {
	if c.Members < 2 || c.Kills < 1 {
		return errors.New("--members must be at least 2, --kills at least 1")
	}
	dir, err := os.MkdirTemp("", "tributary-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	m, err := gossip.New(gossip.Options{Name: "bench", Role: gossip.Server, Bind: netip.MustParseAddrPort("127.0.0.1:0")})
	if err != nil {
		return err
	}
	b := &gossipBench{dir: dir, member: m, procs: map[string]*exec.Cmd{}}
	g, ctx := errgroup.WithContext(ctx)
	ctx, cancel := context.WithCancel(ctx)
	g.Go(func() error { return m.Run(ctx) })
	g.Go(func() error {
		defer cancel()
		defer b.end()
		return b.run(ctx, c.Members-1, c.Kills)
	})
	return g.Wait()
}

type gossipBench struct {
	dir    string
	join   string // the address on which this process gossips
	member *gossip.Member
	procs  map[string]*exec.Cmd
}

func (b *gossipBench) run(ctx context.Context, others, kills int) error {
	self, _, err := b.until(ctx, "bench", gossip.Alive)
	if err != nil {
		return err
	}
	b.join = self.Addr.String()
	name := func(i int) string { return fmt.Sprintf("ps-%d", i%others+1) }
	for i := range others {
		if err := b.start(name(i)); err != nil {
			return err
		}
	}
	var took []float64
	for i := range kills {
		for k := range others {
			if _, _, err := b.until(ctx, name(k), gossip.Alive); err != nil {
				return err
			}
		}
		if err := b.kill(name(i)); err != nil {
			return err
		}
		_, d, err := b.until(ctx, name(i), gossip.Dead)
		if err != nil {
			return err
		}
		took = append(took, d.Seconds())
		fmt.Fprintf(os.Stderr, "kill %d of %d: seen after %.2f s\n", i+1, kills, d.Seconds())
		if err := b.start(name(i)); err != nil {
			return err
		}
	}
	fmt.Printf("%d members, %d kills: seen after %.2f s (%.2f to %.2f)\n", others+1, kills, stats.Median(took), slices.Min(took), slices.Max(took))
	return nil
}

// start starts a parameter server. It has no broker, so it only takes part in the gossip.
func (b *gossipBench) start(name string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.Command(self, "serve", "--name", name, "--dir", filepath.Join(b.dir, name), "--gossip", "127.0.0.1:0", "--join", b.join, "--wait", "1h", "--until-eof")
	if _, err := cmd.StdinPipe(); err != nil { // The pipe closes when this process exits, and --until-eof then stops the server.
		return err
	}
	b.procs[name] = cmd
	return cmd.Start()
}

func (b *gossipBench) kill(name string) error {
	err := b.procs[name].Process.Kill()
	b.procs[name].Wait() // The error only says that it was killed.
	return err
}

func (b *gossipBench) end() {
	for name := range b.procs {
		b.kill(name) // It may have exited already.
	}
}

// until waits until the named node has the given state. It returns the node and the duration of the wait.
func (b *gossipBench) until(ctx context.Context, name, state string) (gossip.Node, time.Duration, error) {
	begin := time.Now()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for {
		nodes, _ := b.member.Nodes(ctx) // Nodes fails while no other member is known, so just poll again.
		for _, n := range nodes {
			if n.Name == name && n.State == state {
				return n, time.Since(begin), nil
			}
		}
		if time.Since(begin) > time.Minute {
			return gossip.Node{}, 0, fmt.Errorf("%s is not %s after a minute", name, state)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return gossip.Node{}, 0, ctx.Err()
		}
	}
}
