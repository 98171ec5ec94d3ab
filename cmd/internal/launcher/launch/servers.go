package launch

import (
	"context"

	"github.com/nats-io/nats.go"

	"tributary/cluster/admin"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/launcher/recovery"
	"tributary/internal/core/watch"
	"tributary/job"
)

// servers sends the launcher's requests to the servers and coordinators of its cluster.
type servers interface {
	recovery.Servers
	// command is [admin.Command] without arguments.
	command(ctx context.Context, rec *job.Record, what string, out any) error
	// history is [admin.HistoryOf].
	history(ctx context.Context, rec *job.Record, since watch.Mark) (watch.News, error)
	// rebalance is [admin.RebalanceAfterStep].
	rebalance(ctx context.Context, rec *job.Record) error
	// brokers returns the addresses of the brokers that carry the requests.
	brokers() []string
	// isConnected reports whether one of them answers.
	isConnected() bool
	// announce publishes a message to other launchers, which may miss it.
	announce(subject string, data []byte)
	// listen calls receive with each such message that matches the pattern, until the connection ends.
	listen(pattern string, receive func(subject string, data []byte))
	// answer replies to each request that matches the pattern, until the connection ends.
	answer(pattern string, reply func() string)
}

// natsServers implements [servers] over NATS.
type natsServers struct {
	recovery.Servers
	nc *nats.Conn
}

func serversAt(link *cli.Link) servers {
	return natsServers{recovery.ClusterAt(link, nil).Servers, link.NATS()}
}

func (s natsServers) command(ctx context.Context, rec *job.Record, what string, out any) error {
	return admin.Command(ctx, s.nc, rec, what, "", out)
}

func (s natsServers) history(ctx context.Context, rec *job.Record, since watch.Mark) (watch.News, error) {
	return admin.HistoryOf(ctx, s.nc, rec, since)
}

func (s natsServers) rebalance(ctx context.Context, rec *job.Record) error {
	return admin.RebalanceAfterStep(ctx, s.nc, rec)
}

func (s natsServers) brokers() []string { return s.nc.Servers() }

func (s natsServers) isConnected() bool { return s.nc.IsConnected() }

func (s natsServers) announce(subject string, data []byte) { _ = s.nc.Publish(subject, data) }

func (s natsServers) listen(pattern string, receive func(subject string, data []byte)) {
	_, _ = s.nc.Subscribe(pattern, func(m *nats.Msg) { receive(m.Subject, m.Data) }) // It fails only if the connection has ended.
}

func (s natsServers) answer(pattern string, reply func() string) {
	// The asking side reports a missing reply.
	_, _ = s.nc.Subscribe(pattern, func(m *nats.Msg) { _ = m.Respond([]byte(reply())) })
}

// stopJob is [follow.StopJob].
func stopJob(ctx context.Context, s servers, rec *job.Record) (watch.Status, error) {
	return follow.StopWith(ctx, rec, func(what string, out any) error { return s.command(ctx, rec, what, out) })
}
