package guard

import (
	"crypto/tls"
	"fmt"
	"net"
	"sync/atomic"
)

// tlsListener marks a listener whose connections use TLS.
type tlsListener struct{ net.Listener }

// WithTLS returns a listener that serves TLS on l with the certificate chain and key in two PEM files. It reads the
// files again for each connection, so a renewed certificate needs no restart; while they do not form a valid pair, it
// keeps the previous certificate.
func WithTLS(l net.Listener, certFile, keyFile string) (net.Listener, error) {
	var current atomic.Pointer[tls.Certificate]
	load := func() error {
		pair, err := tls.LoadX509KeyPair(certFile, keyFile)
		if err == nil {
			current.Store(&pair)
		}
		return err
	}
	if err := load(); err != nil {
		return nil, fmt.Errorf("certificate %s with key %s: %w", certFile, keyFile, err)
	}
	return tlsListener{tls.NewListener(l, &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		_ = load() // the previous certificate stays
		return current.Load(), nil
	}})}, nil
}
