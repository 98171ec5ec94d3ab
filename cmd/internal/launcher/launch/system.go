package launch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os/exec"
	"strconv"

	"golang.org/x/sync/errgroup"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/bridge/training"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/serve"
	"tributary/cmd/internal/launcher/machines"
	"tributary/cmd/internal/local/proc"
	"tributary/comm/broker"
	"tributary/internal/server/cluster"
)

// system gives a launcher what it needs from outside, apart from its folder and the clock: connections, a broker, a
// server and the scripts' processes. Tests run whole launchers in virtual time on a system in memory.
type system interface {
	machines.Network
	// identity returns the machine's name and addresses.
	identity(ctx context.Context) machines.Identity
	// startBroker starts the broker of a listed machine.
	startBroker(o broker.Options) (ownBroker, error)
	// connect connects r to the brokers of r.access, and waits without a time limit until their store answers.
	connect(ctx context.Context, r *runCluster, log *slog.Logger) error
	// serve runs the parameter server until ctx ends, and calls up with each node that it creates.
	serve(ctx context.Context, o cluster.Options, at serverAccess, up func(*cluster.Node)) error
	// startHost starts the workers that the machine's scripts share.
	startHost(m training.Machines) (workerHost, error)
	// runScript runs one copy of the script until it exits, times out or ctx is canceled, then kills what is left of it.
	runScript(ctx context.Context, p *process, command, env []string) error
}

// ownBroker is the broker in a launcher's process; see [broker.Broker].
type ownBroker interface {
	Ready() error
	Clients() int
	ClientsNamed(name string) int
	Close() error
}

// workerHost is a [training.Host].
type workerHost interface {
	Address() string
	Close() error
}

// serverAccess says how a server reaches its brokers, and how workers reach the server.
type serverAccess struct {
	serverAddress
	host    serve.Host // connects to the broker in this process, unless brokers has credentials
	brokers cli.Broker
	trust   cli.Trust
	log     *slog.Logger
}

// realSystem implements [system] with sockets and processes.
type realSystem struct {
	machines.TCP
	out *console
}

func (realSystem) identity(ctx context.Context) machines.Identity { return machines.ThisMachine(ctx) }

func (realSystem) startBroker(o broker.Options) (ownBroker, error) {
	b, err := broker.Start(o)
	if err != nil {
		return nil, err
	}
	return b, nil
}

func (realSystem) connect(ctx context.Context, r *runCluster, log *slog.Logger) (err error) {
	if r.link, err = r.access.Connect(ctx, "tributary run", log); err != nil {
		return err
	}
	r.servers = serversAt(r.link)
	for { // The link would report the usual election as a problem, so it opens the store only afterwards.
		store, err := authority.OpenJetStream(ctx, r.link.NATS(), authority.JetStreamOptions{})
		if err == nil {
			r.auth, err = r.link.Authority(ctx)
			return errors.Join(err, store.Close())
		}
		log.Warn("waiting for the store", "err", err) // A broker that starts may even lack JetStream for a moment.
		if !admin.Sleep(ctx, 4*retryEvery) {
			return err
		}
	}
}

// serve gives the server an endpoint for shared memory and direct connections.
func (realSystem) serve(ctx context.Context, o cluster.Options, at serverAccess, up func(*cluster.Node)) error {
	access, connect := at.brokers, at.host.Connect
	if access.Creds != "" { // link.Listen opens a TLS endpoint only if the link to the broker uses TLS.
		connect = func(ctx context.Context, name string) (*cli.Link, error) { return access.Connect(ctx, name, at.log) }
	}
	link, err := connect(ctx, o.Name)
	if err != nil {
		return err
	}
	endpoint, _, err := link.Listen(net.JoinHostPort(at.listen, strconv.Itoa(at.port)), access, at.trust, at.log)
	if err != nil {
		return errors.Join(err, link.Close())
	}
	o.Logger = at.log.With("node", o.Name)
	o.Memory = cli.Memory()
	o.Direct = endpoint.Address(at.public)
	o.Grant = endpoint.Grant
	o.DialWithToken = cli.Direct{Trust: at.trust}.Dialer(link, access, o.Name)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return endpoint.Run(ctx) })
	g.Go(func() error { return serve.RunNode(ctx, link, o, up) })
	return errors.Join(g.Wait(), link.Close())
}

func (s realSystem) startHost(m training.Machines) (workerHost, error) {
	return cli.StartHost(m, cli.Log{Level: "warn"}.New(), s.out.say)
}

func (s realSystem) runScript(ctx context.Context, p *process, command, env []string) error {
	group, err := proc.NewProcessGroup()
	if err != nil {
		return err
	}
	prefix := fmt.Sprintf("[%d] ", p.index)
	stdout, outErr := s.out.capture(s.out.stdout, prefix)
	stderr, errErr := s.out.capture(s.out.stderr, prefix)
	if err = errors.Join(outErr, errErr); err == nil {
		cmd := exec.CommandContext(ctx, command[0], command[1:]...)
		cmd.Env, cmd.Stdout, cmd.Stderr = env, stdout.pipe, stderr.pipe
		group.Add(cmd)
		cmd.WaitDelay = killAfter
		cmd.Cancel = func() error {
			markLeaving(s.out, p.folder)
			return group.Terminate()
		}
		err = p.run(cmd)
	}
	if !p.python && wasCutShort(err) { // It may be a launcher such as torchrun, whose scripts would keep their GPUs.
		group.KillAll()
	} else {
		group.Kill()
	}
	stdout.finish()
	if exception := stderr.finish(); err != nil && exception != "" && !errors.As(err, new(stepTimeout)) {
		return &scriptError{err, exception}
	}
	return err
}
