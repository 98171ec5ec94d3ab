package cli

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/comm/direct"
	"tributary/internal/base/guard"
)

// writePair writes a new certificate and its key to the files of h, and returns a browser that trusts only that certificate.
func writePair(t *testing.T, h HTTP) *http.Client {
	t.Helper()
	pair, err := direct.NewCertificate("")
	if err != nil {
		t.Fatal(err)
	}
	key, keyErr := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Certificate[0]})
	jar, jarErr := cookiejar.New(nil)
	if err := errors.Join(keyErr, jarErr, os.WriteFile(h.HTTPCert, cert, 0o600),
		os.WriteFile(h.HTTPKey, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600)); err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(cert)
	return &http.Client{Jar: jar, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
}

func TestHTTPS(t *testing.T) {
	dir := t.TempDir()
	h := HTTP{HTTPCert: filepath.Join(dir, "cert.pem"), HTTPKey: filepath.Join(dir, "key.pem")}
	browser := writePair(t, h)
	l, g, err := h.Listen("127.0.0.1:0", 0)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() {
		ended <- g.Serve(ctx, l, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), slog.New(slog.DiscardHandler))
	}()
	defer func() { cancel(); <-ended }()
	address := guard.Address(l, g.Token)
	get := func(what, address string, want int) *http.Response {
		t.Helper()
		r, err := browser.Get(address)
		if err != nil || r.StatusCode != want {
			t.Fatalf("%s: %v, %v; want status %d", what, r, err, want)
		}
		r.Body.Close()
		return r
	}
	if redirect := get("the printed address", address, http.StatusOK).Request.Response; !redirect.Cookies()[0].Secure {
		t.Error("the cookie may be sent without TLS")
	}
	get("plain HTTP", strings.Replace(address, "https://", "http://", 1), http.StatusBadRequest)
	browser = writePair(t, h)
	get("a renewed certificate", address, http.StatusOK)
	if err := os.WriteFile(h.HTTPKey, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	get("half-written files", address, http.StatusOK)

	for want, bad := range map[string]HTTP{"matching pair": h, "needs both": {HTTPCert: h.HTTPCert}} {
		if _, _, err := bad.Listen("127.0.0.1:0", 0); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", bad, err, want)
		}
	}
}
