package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/comm"
	"tributary/comm/direct"
	"tributary/internal/core/coding"
	"tributary/internal/core/login"
)

// ConnectOptions say where a cluster is, and how to enter it. The fields mean what the commands' flags of the same names
// do, but no variable of the environment sets them. The zero value names a broker at nats://127.0.0.1:4222.
type ConnectOptions struct {
	NATS      string   // NATS is the broker's address, or several with commas. It wins over Join and over Creds' addresses.
	Join      []string // Join lists members, as HOST:PORT, that are asked for a broker before each attempt to connect.
	GossipKey string   // GossipKey is the members' key in base64. The default is the key in Creds.
	Token     string   // Token is the broker's token.
	Creds     string   // Creds is the path of a credentials file, which may also supply the addresses and TLS.
	NKey      string   // NKey is the path of a file with the seed of an NKey.
	CA        string   // CA is the path of a file with the broker's certificate authority.

	// Direct selects how tensors reach the servers: "shared" (the default) is shared memory on one host and TCP
	// otherwise, "tcp" is always TCP, and "off" sends them through the broker.
	Direct string
	// TrustedNetwork sends tensors without TLS to servers that allow it. The network can then read and alter them.
	TrustedNetwork bool

	Name   string        // Name appears in the broker's list of connections. The default is "worker".
	Wait   time.Duration // Wait limits the wait for a broker. Zero means 30 s.
	Logger *slog.Logger  // Logger receives waits and warnings. A nil Logger discards them.
}

// Link holds a worker's two connections, so that heartbeats on Control never queue behind tensors on Data.
type Link struct {
	Data, Control comm.Conn
}

// Close closes both connections.
func (l *Link) Close() error { return errors.Join(l.Data.Close(), l.Control.Close()) }

// Connect connects a worker to a cluster as the commands do: by address or by gossip, with a token or with credentials.
func Connect(ctx context.Context, o ConnectOptions) (*Link, error) {
	o.Name = cmp.Or(o.Name, "worker")
	o.Wait = cmp.Or(o.Wait, 30*time.Second)
	o.Direct = cmp.Or(o.Direct, "shared")
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Direct != "shared" && o.Direct != "tcp" && o.Direct != "off" {
		return nil, fmt.Errorf("connect: Direct is %q: want shared, tcp or off", o.Direct)
	}
	link, err := o.dial(ctx)
	if errors.Is(err, nats.ErrNoServers) {
		return nil, fmt.Errorf("connect: %w: start a broker, or name it in NATS, Join or Creds", err)
	}
	if err != nil {
		return nil, fmt.Errorf("connect: %w", err)
	}
	if o.Direct == "off" {
		return link, nil
	}
	who, err := o.settings().Direct()
	if err == nil {
		_, err = coding.ReadMode()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("connect: %w", err), link.Close())
	}
	link.Data = direct.NewRouter(link.Data, direct.Client{Credentials: who, Name: o.Name, TCP: o.Direct == "tcp",
		TLS: login.UsesTLS(link.Control), TrustedNetwork: o.TrustedNetwork}, o.Logger)
	return link, nil
}

func (o *ConnectOptions) settings() login.Settings {
	return login.Settings{NATS: o.NATS, Join: o.Join, GossipKey: o.GossipKey, Token: o.Token, Creds: o.Creds, NKey: o.NKey, CA: o.CA}
}

// dial opens both connections to the broker.
func (o *ConnectOptions) dial(ctx context.Context) (*Link, error) {
	find, err := o.finder()
	if err != nil {
		return nil, err
	}
	open := func(purpose string) (comm.Conn, error) {
		broker, err := o.settings().Broker(find)
		if err != nil {
			return nil, fmt.Errorf("NKey %w", err)
		}
		broker.Name = o.Name + " " + purpose
		broker.Wait = o.Wait
		broker.Logger = o.Logger
		broker.OnWait = func(text string) { o.Logger.Info(text) }
		return comm.DialNATS(ctx, broker)
	}
	data, err := open("data")
	if err != nil {
		return nil, err
	}
	control, err := open("control")
	if err != nil {
		return nil, errors.Join(err, data.Close())
	}
	return &Link{Data: data, Control: control}, nil
}

// finder returns the function that finds a broker by gossip, or nil if there is no member to ask.
func (o *ConnectOptions) finder() (func(context.Context) (string, error), error) {
	join, text, err := o.settings().Gossip()
	if err != nil || len(join) == 0 {
		return nil, err
	}
	key, ok := login.DecodeGossipKey(text)
	if !ok {
		return nil, errors.New("the GossipKey is not 16, 24 or 32 bytes in base64: pass the content of the file gossip.key")
	}
	guest := &Guest{Join: join, Key: key, Logger: o.Logger}
	return func(ctx context.Context) (string, error) {
		nodes, err := guest.Nodes(ctx)
		if err != nil {
			return "", err
		}
		return FindBroker(nodes)
	}, nil
}
