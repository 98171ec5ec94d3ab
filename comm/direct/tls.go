package direct

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"net"
	"time"
)

// If the broker uses TLS, so do the endpoints. A certificate for a node's addresses is rarely available, so an endpoint
// creates a self-signed one and publishes its fingerprint through the trusted broker. Clients pin that fingerprint and
// need no certificate authority.

// NewCertificate creates a self-signed certificate for an endpoint, valid for host, localhost and the loopback
// addresses.
func NewCertificate(host string) (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	c := x509.Certificate{
		SerialNumber: big.NewInt(now.UnixNano()), Subject: pkix.Name{CommonName: "tributary"},
		NotBefore: now.Add(-time.Hour), NotAfter: now.AddDate(10, 0, 0), // the key exists only as long as the process
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		DNSNames: []string{"localhost"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback},
		BasicConstraintsValid: true,
	}
	if ip := net.ParseIP(host); ip != nil {
		c.IPAddresses = append(c.IPAddresses, ip)
	} else if host != "" {
		c.DNSNames = append(c.DNSNames, host)
	}
	der, err := x509.CreateCertificate(rand.Reader, &c, &c, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("certificate of the direct endpoint: %w", err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, nil
}

func fingerprint(der []byte) string {
	sum := sha256.Sum256(der)
	return hex.EncodeToString(sum[:])
}

var errCertificate = errors.New("it presents another certificate than the one that it announced through the broker")

// pinned returns a TLS client configuration that accepts only the certificate with the fingerprint want.
func pinned(want string) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, // it is self-signed; VerifyConnection checks the fingerprint
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 || fingerprint(s.PeerCertificates[0].Raw) != want {
				return errCertificate
			}
			return nil
		},
	}
}

// greeting reads an endpoint's INFO line and returns its JSON. It reads no further, because a TLS handshake may follow.
func greeting(nc net.Conn) ([]byte, error) {
	var line []byte
	var b [1]byte
	for len(line) < maxLine && b[0] != '\n' {
		if _, err := nc.Read(b[:]); err != nil {
			return nil, err
		}
		line = append(line, b[0])
	}
	if info, ok := bytes.CutPrefix(line, []byte("INFO ")); ok {
		return info, nil
	}
	return nil, errProtocol
}
