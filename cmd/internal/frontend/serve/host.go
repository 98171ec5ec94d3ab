package serve

import (
	"context"
	"log/slog"
	"time"

	"tributary/cmd/internal/frontend/cli"
	"tributary/comm"
	"tributary/comm/broker"
	"tributary/comm/direct"
)

// Host describes how the servers and workers of a single-machine run reach its broker.
type Host struct {
	URL     string
	Token   cli.Secret
	Creds   string
	Broker  *broker.Broker
	Tensors *comm.Memory // carries the tensors if all servers and workers are in this process; otherwise nil
	Log     *slog.Logger
}

// Connect opens the data and control connections for the named client: in memory if the broker runs in this process,
// and over TCP otherwise.
func (h Host) Connect(ctx context.Context, name string) (*cli.Link, error) {
	if h.Broker == nil {
		return cli.Broker{NATS: h.URL, Creds: h.Creds, Wait: 30 * time.Second, Cluster: cli.Cluster{Token: h.Token}}.Connect(ctx, name, h.Log)
	}
	l := &cli.Link{}
	for _, x := range []struct {
		conn *comm.Conn
		name string
	}{{&l.Data, name + " data"}, {&l.Control, name + " control"}} {
		nc, err := h.Broker.Connect(comm.ConnOptions(x.name)...)
		if err != nil {
			return nil, err
		}
		if *x.conn, err = comm.DialNATS(ctx, comm.Options{Conn: nc, Name: x.name, Logger: h.Log}); err != nil {
			return nil, err
		}
	}
	if h.Tensors != nil {
		l.Data = direct.NewServerConn(l.Data, h.Tensors)
	}
	return l, nil
}
