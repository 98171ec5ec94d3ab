package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/cluster/authority"
	"tributary/cluster/gossip"
	"tributary/comm"
	"tributary/internal/base/shell"
)

// Broker holds the flags that locate the NATS broker.
type Broker struct {
	NATS  string        `name:"nats" help:"Address of the NATS broker, or several with commas; may carry user:password@ (default: found with --join, or in --creds, else ${no_nats=nats://127.0.0.1:4222})." placeholder:"URL"`
	Creds string        `help:"Credentials file from the command keys, which also has the addresses and the certificate authority, or one of NATS." type:"existingfile" placeholder:"FILE"`
	NKey  string        `name:"nkey" help:"File with the seed of an NKey that the broker knows." type:"existingfile" placeholder:"FILE"`
	CA    string        `name:"ca" help:"File with the certificate authority of the broker." type:"existingfile" placeholder:"FILE"`
	Wait  time.Duration `help:"How long to wait at start for a broker, and for a majority of the brokers." default:"${wait=30s}"`
	Cluster
	// Seen lists the processes known by gossip, to find a broker. If Seen is nil, Connect asks the members at --join.
	Seen Lister `kong:"-"`
	// Records is the folder in which the broker of a run has recorded its token, or "".
	Records string `kong:"-"`
	// Advice, if set, is the last line of the error if no broker appears. It replaces the advice to start a broker.
	Advice string `kong:"-"`
}

// At returns the flags that select this broker, such as "--nats URL", for hints to the user. They contain no secrets.
func (b Broker) At() string {
	if b.login().CredsNameBrokers() {
		at := "--creds " + shell.Quote(b.Creds)
		if b.NATS != "" {
			at += " --nats " + shell.Quote(comm.Redact(b.NATS))
		}
		return at
	}
	if b.NATS == "" && len(b.Join) > 0 {
		return "--join " + shell.Quote(strings.Join(b.Join, ","))
	}
	return "--nats " + shell.Quote(comm.Redact(cmp.Or(b.NATS, nats.DefaultURL)))
}

// Dial connects to the broker with the given client name. If it has to wait for the broker, it prints a notice to
// stderr, at once and then periodically.
func (b Broker) Dial(ctx context.Context, name string, log *slog.Logger) (comm.Conn, error) {
	o, err := b.login().Broker(b.finder())
	if err != nil {
		return nil, fmt.Errorf("--nkey %w", err)
	}
	if b.NKey != "" {
		warnOfMode(b.NKey)
	}
	o.Name = name
	o.Logger = log
	o.Wait = b.Wait
	o.OnWait = Waiting
	o.OnRefused = func(err error) { Fail(ctx, err) }
	if log != nil && !log.Enabled(ctx, slog.LevelWarn) { // The logger drops warnings, so print those of the connection to stderr.
		o.OnWarning = func(text string) { Waiting("warning: " + text) }
	}
	conn, err := comm.DialNATS(ctx, o)
	if errors.Is(err, nats.ErrNoServers) && b.Advice != "" {
		return nil, fmt.Errorf("%w\n%s", err, b.Advice)
	}
	if errors.Is(err, nats.ErrNoServers) {
		err = fmt.Errorf("%w: start one with tributary broker, or give its address with --nats or --join", err)
	}
	return conn, err
}

// finder returns the function that finds a broker by gossip, or nil without gossip.
func (b Broker) finder() func(context.Context) (string, error) {
	if b.Seen == nil {
		return nil
	}
	return func(ctx context.Context) (string, error) {
		nodes, err := b.Seen.Nodes(ctx)
		if err != nil {
			return "", err
		}
		return gossip.FindBroker(nodes)
	}
}

// Waiting prints text, which says what the command is waiting for, to standard error.
func Waiting(text string) { fmt.Fprintln(named{os.Stderr}, text) }

// Link holds the connections of one process: Data for tensors, and Control for all small messages.
type Link struct {
	Data, Control comm.Conn
	Seen          Lister               // the cluster's processes; nil without gossip
	auth          *authority.JetStream // nil until the first call of Authority
	wait          time.Duration        // the timeout for opening the coordination store; 0 means its default
}

// Connect opens two connections to the broker: one for tensors, and one for control messages.
func (b Broker) Connect(ctx context.Context, name string, log *slog.Logger) (*Link, error) {
	if b.Seen == nil {
		var err error
		if b.Seen, err = b.Guest(log); err != nil {
			return nil, err
		}
	}
	data, err := b.Dial(ctx, name+" data", log)
	if err != nil {
		return nil, err
	}
	control, err := b.Dial(ctx, name+" control", log)
	if err != nil {
		data.Close() // Dial's error matters more than an error of Close.
		return nil, err
	}
	return &Link{Data: data, Control: control, Seen: b.Seen, wait: b.Wait}, nil
}

// NATS returns the NATS connection that underlies Control.
func (l *Link) NATS() *nats.Conn { return comm.Raw(l.Control) }

// leastStoreWait is the minimum timeout for opening the coordination store, even if --wait is shorter.
const leastStoreWait = 5 * time.Second

// Authority opens the coordination store (NATS KV) on the control connection. It waits up to --wait for a majority of
// the brokers, and prints a notice to stderr if the wait is long.
func (l *Link) Authority(ctx context.Context) (authority.Authority, error) {
	if err := comm.CredsOf(l.Control).CheckAdministrator("this command"); err != nil {
		return nil, err
	}
	if l.auth == nil {
		if l.wait > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, max(l.wait, leastStoreWait))
			defer cancel()
			defer time.AfterFunc(leastStoreWait+time.Second, func() {
				Waiting(fmt.Sprintf("waiting for the brokers' store, which needs a majority of the brokers; giving up after %v (--wait)", l.wait))
			}).Stop()
		}
		a, err := authority.OpenJetStream(ctx, l.NATS(), authority.JetStreamOptions{})
		if err != nil {
			return nil, err
		}
		l.auth = a
	}
	return l.auth, nil
}

// Reopen reconnects to the coordination store (NATS KV) after the brokers have lost its data or restored an old copy.
// It waits for the brokers without a timeout. lostAt is the highest revision that the link had seen before the loss.
func (l *Link) Reopen(ctx context.Context, log *slog.Logger) (lostAt uint64, err error) {
	for {
		next, err := l.auth.Reopen(ctx)
		if errors.Is(err, authority.ErrStoreLost) {
			log.Warn("the brokers' store is an old copy; jobs that have advanced since wait for tributary restore", "err", err)
			next, err = authority.OpenJetStream(ctx, l.NATS(), authority.JetStreamOptions{})
		}
		switch {
		case err == nil:
			lost := l.auth
			l.auth = next
			return lost.Seen(), lost.Close()
		case ctx.Err() != nil || l.NATS().IsClosed() || !errors.Is(err, authority.ErrUnavailable):
			return 0, err
		}
		log.Warn("waiting for a new store", "err", err)
	}
}

// Close closes the store and both connections.
func (l *Link) Close() error {
	var err error
	if l.auth != nil {
		err = l.auth.Close()
	}
	return errors.Join(err, l.Data.Close(), l.Control.Close())
}
