package serve

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/cmd/internal/frontend/cli"
	"tributary/internal/server/prom"
)

func TestEndpoints(t *testing.T) {
	var state error
	h := endpoints(func() prom.Source { return nil }, func() error { return state })
	ask := func(path string) (int, string) {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		return w.Code, w.Body.String()
	}
	for _, path := range []string{"/livez", "/readyz"} {
		if code, text := ask(path); code != http.StatusOK || text != "ok\n" {
			t.Errorf("%s: %d %q", path, code, text)
		}
	}
	state = errors.New("node ps-1 is not connected to the broker")
	if code, text := ask("/readyz"); code != http.StatusServiceUnavailable || text != state.Error()+"\n" {
		t.Errorf("/readyz of one that does not serve: %d %q", code, text)
	}
	if code, _ := ask("/livez"); code != http.StatusOK {
		t.Errorf("/livez of one that does not serve: %d", code)
	}
	if code, _ := ask("/"); code != http.StatusNotFound {
		t.Errorf("/: %d", code)
	}
}

// Prometheus reads the token from a file, so the token must outlive the process, and no other user may read it.
func TestKeptToken(t *testing.T) {
	file := filepath.Join(t.TempDir(), "new", tokenFile)
	for _, made := range []string{"one", "two"} {
		if got, err := LoadOrCreateToken(file, made); got != "one" || err != nil {
			t.Errorf("%q, %v", got, err)
		}
	}
	if s, err := os.Stat(file); err != nil || s.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", s.Mode(), err)
	}
	if _, err := LoadOrCreateToken(filepath.Dir(file), "x"); err == nil {
		t.Error("a folder was read as a token")
	}
}

// Metrics are not served if the flags would make that unsafe.
func TestMetricsRefused(t *testing.T) {
	log := slog.New(slog.NewTextHandler(io.Discard, nil))
	for text, f := range map[string]metricsFlags{
		"--http-token": {Metrics: "0.0.0.0:0"},
		"broker":       {Metrics: "0.0.0.0:0", HTTP: cli.HTTP{HTTPToken: "shared"}},
		"HOST:PORT":    {Metrics: "9464"},
	} {
		err := f.serve(context.Background(), t.TempDir(), []cli.Secret{"shared"}, nil, nil, log)
		if err == nil || !strings.Contains(err.Error(), text) || strings.Contains(err.Error(), "shared") {
			t.Errorf("%+v: %v", f, err)
		}
	}
}
