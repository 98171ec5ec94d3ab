package up

import (
	"context"
	"path/filepath"

	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/web"
	"tributary/cmd/internal/frontend/webcmd"
	"tributary/internal/base/shell"
)

// watched calls f. With --web, it serves the run's web page while f runs, and then sends browsers the final state.
func (u *Runner) watched(ctx context.Context, f func() error) error {
	if !u.cmd.Web {
		return f()
	}
	broker := cli.Broker{NATS: u.cmd.NATS, Creds: u.cmd.Creds, Cluster: cli.Cluster{Token: u.cmd.Token}}
	if u.broker != nil {
		broker = cli.Broker{NATS: u.broker.URL()}
	}
	c, err := webcmd.ClusterSource(ctx, u.link, broker)
	if err != nil {
		return err
	}
	s := &web.Server{Folders: []string{filepath.Dir(u.dir)}, Home: u.dir, Cluster: c, Dial: webcmd.DialRun(ctx, u.log)}
	p, err := u.cmd.Serve(ctx, s, u.cmd.Token, u.log)
	if err != nil {
		return err
	}
	p.Announce(u.show.Printf)
	err = f()
	if perr := p.Close(); perr != nil {
		u.log.Warn("page", "err", perr)
	}
	u.show.Printf("look again     tributary web %s", shell.Quote(u.dir))
	return err
}
