package serve

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"tributary/cmd/internal/frontend/cli"
	"tributary/comm/broker"
	"tributary/internal/base/guard"
	"tributary/internal/base/private"
	"tributary/internal/server/cluster"
	"tributary/internal/server/prom"
)

// metricsFlags holds the flags of the HTTP endpoint for Prometheus and for process supervisors.
type metricsFlags struct {
	Metrics string `name:"http" help:"Serve /metrics for Prometheus, /livez and /readyz here." placeholder:"HOST:PORT"`
	cli.HTTP
}

// tokenFile is the file that stores the generated token of the HTTP endpoint, if --http-token is not set.
const tokenFile = "http-token"

// serve serves metrics over HTTP until ctx ends, if --http is set. dir is the process's folder. The HTTP token must not
// equal any secret in the list others. The function ready answers both /readyz and `tributary health`.
func (f *metricsFlags) serve(ctx context.Context, dir string, others []cli.Secret, source func() prom.Source, ready func() error, log *slog.Logger) error {
	if f.Metrics == "" {
		return nil
	}
	l, g, err := f.Listen(f.Metrics, 0, others...)
	if err != nil {
		return err
	}
	which := "the token is --http-token"
	if f.HTTPToken == "" {
		file := filepath.Join(dir, tokenFile)
		if g.Token, err = LoadOrCreateToken(file, g.Token); err != nil {
			return errors.Join(err, l.Close())
		}
		which = "the token is in " + file
	}
	fmt.Fprintf(os.Stderr, "metrics at %smetrics, with a bearer token: %s\n", guard.Address(l, ""), which)
	return g.Serve(ctx, l, endpoints(source, ready), log)
}

// LoadOrCreateToken returns the token stored in file. If there is none, it stores and returns its second argument, so
// that clients such as Prometheus can use the same token after a restart.
func LoadOrCreateToken(file, made string) (string, error) {
	b, err := os.ReadFile(file)
	if was := strings.TrimSpace(string(b)); err == nil && was != "" {
		return was, nil
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("token: %w", err)
	}
	if err := private.MakeDir(filepath.Dir(file)); err != nil {
		return "", fmt.Errorf("token: %w", err)
	}
	if err := os.WriteFile(file, []byte(made+"\n"), 0o600); err != nil {
		return "", fmt.Errorf("token: %w", err)
	}
	return made, nil
}

func endpoints(source func() prom.Source, ready func() error) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/metrics", prom.Handler(source))
	mux.HandleFunc("/livez", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "ok\n") })
	mux.HandleFunc("/readyz", func(w http.ResponseWriter, _ *http.Request) {
		if err := ready(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		io.WriteString(w, "ok\n")
	})
	return mux
}

// brokerSource provides the Prometheus metrics of a standalone broker, which has no jobs to report.
type brokerSource struct{ b *broker.Broker }

func (s brokerSource) CertificateExpiry() time.Time { return s.b.CertificateExpiry() }

func (s brokerSource) Parts(context.Context) []cluster.Part { return nil }

func (s brokerSource) Traffic() cluster.Traffic {
	in, out := s.b.Traffic()
	return cluster.Traffic{In: in, Out: out}
}

// embeddingSource provides the Prometheus metrics of a server that runs a broker in its own process.
type embeddingSource struct {
	*cluster.Node
	b *broker.Broker
}

func (s embeddingSource) CertificateExpiry() time.Time { return s.b.CertificateExpiry() }
