package keys

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/jwt/v2"

	"tributary/comm/credentials"
)

// The files of the brokers' folder.
const (
	certificateFile = "broker.pem" // the certificate and its key, in one file so that they change together
	brokerCredsFile = "broker.creds"
	operatorFile    = "operator.jwt"
	systemFile      = "system.jwt"
	accountFile     = "account.jwt"
	latestFile      = "latest.jwt"    // the latest version of the account that a broker has received, if it can write here
	includedFile    = "accounts.conf" // the three JWTs, for nats.conf
)

func (f *Folder) brokerFile(name string) string { return filepath.Join(f.dir, Brokers, name) }

// writeAccounts writes the JWTs by which brokers verify credentials. It keeps the operator and the system account.
func (f *Folder) writeAccounts() error {
	if err := os.MkdirAll(f.Path(Brokers), 0o700); err != nil {
		return err
	}
	s := &f.secrets
	operator, system := jwt.NewOperatorClaims(s.Operator.public), jwt.NewAccountClaims(s.System.public)
	operator.Name, operator.SystemAccount, system.Name = "tributary", s.System.public, "SYS"
	tokens := map[string]string{}
	for name, claims := range map[string]jwt.Claims{operatorFile: operator, systemFile: system} {
		if text, err := os.ReadFile(f.brokerFile(name)); err == nil {
			tokens[name] = string(text)
			continue
		}
		var err error
		if tokens[name], err = claims.Encode(s.Operator.pair); err != nil {
			return err
		}
		if err := writeFile(f.brokerFile(name), []byte(tokens[name])); err != nil {
			return err
		}
	}
	included := fmt.Sprintf("# Generated, and replaced at every revocation.\noperator: %q\nsystem_account: %q\nresolver_preload {\n  %s: %q\n  %s: %q\n}\n",
		tokens[operatorFile], s.System.public, s.System.public, tokens[systemFile], s.Account.public, f.registry.Account)
	return errors.Join(writeFile(f.brokerFile(accountFile), []byte(f.registry.Account)), writeFile(f.brokerFile(includedFile), []byte(included)))
}

// writeBrokerFiles writes the brokers' own credentials and their certificate if they are absent. With renew it
// replaces the certificate.
func (f *Folder) writeBrokerFiles(o Options, renew bool) error {
	if err := f.writeAccounts(); err != nil {
		return err
	}
	if path := f.brokerFile(brokerCredsFile); absent(path) {
		file := &credentials.File{Name: Brokers, Role: credentials.Administrator}
		if _, err := f.sign(file); err != nil {
			return err
		}
		if err := writeFile(path, file.Format()); err != nil {
			return err
		}
	}
	if !renew && !absent(f.brokerFile(certificateFile)) {
		return nil
	}
	text, err := f.newCertificate(o.Valid)
	if err != nil {
		return err
	}
	return writeFile(f.brokerFile(certificateFile), text)
}

// newCertificate returns a certificate for the brokers and its key, in PEM. Brokers also show it to each other as
// clients. It lists the cluster's hosts only for stock NATS clients, which verify the name that they dial.
func (f *Folder) newCertificate(valid time.Duration) ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	c := &x509.Certificate{Subject: pkix.Name{CommonName: credentials.BrokerName}, DNSNames: []string{credentials.BrokerName},
		NotBefore: now.Add(-backdate), NotAfter: now.Add(valid), BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}}
	for _, address := range f.registry.Addresses {
		if u, err := url.Parse(address); err != nil {
			return nil, err
		} else if ip := net.ParseIP(u.Hostname()); ip != nil {
			c.IPAddresses = append(c.IPAddresses, ip)
		} else {
			c.DNSNames = append(c.DNSNames, u.Hostname())
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, c, f.secrets.authority, key.Public(), f.secrets.authorityKey)
	if err != nil {
		return nil, err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	return append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})...), err
}

const serverConfig = `# Runs a stock nats-server (2.12.12, or 2.14.3 and later) as the cluster's broker: nats-server -c nats.conf
# It needs the folder broker beside this file. If you move both, change the paths of broker.pem. Your changes are kept.
port: %[1]s
max_payload: 8MB
max_pending: 256MB
write_deadline: "1h"
jetstream {store_dir: "nats", sync_interval: always}
resolver {type: full, dir: "nats/accounts", interval: "1s"}
tls {cert_file: %[2]q, key_file: %[2]q, timeout: 4}
%[3]swebsocket {port: %[4]s, handshake_timeout: "4s", tls {cert_file: %[2]q, key_file: %[2]q}}
include "broker/accounts.conf"
`

// writeServerConfig writes nats.conf unless it exists.
func (f *Folder) writeServerConfig() error {
	path := filepath.Join(f.dir, "nats.conf")
	if !absent(path) {
		return nil
	}
	certificate, err := filepath.Abs(f.brokerFile(certificateFile)) // nats-server resolves this path in its working directory
	if err != nil {
		return err
	}
	u, err := url.Parse(f.registry.Addresses[0])
	if err != nil {
		return err
	}
	port, comment, websocket := u.Port(), "# ", "443"
	if u.Scheme == "wss" {
		port, comment, websocket = "4222", "", u.Port()
	}
	return writeFile(path, fmt.Appendf(nil, serverConfig, port, certificate, comment, websocket))
}
