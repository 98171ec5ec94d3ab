package keys

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/jwt/v2"

	"tributary/comm/credentials"
)

// Broker is the content of the brokers' folder. It holds no signing key.
type Broker struct {
	Dir         string
	Certificate tls.Certificate
	Creds       *credentials.File // for the broker's own connections; they include the gossip key
	Operator    *jwt.OperatorClaims
	Account     string            // the public key of the cluster's account
	Accounts    map[string]string // the JWTs of the cluster's account and the system account, by public key
}

// ReadBroker reads the brokers' folder, and checks that its certificate is valid at the time now.
func ReadBroker(dir string, now time.Time) (*Broker, error) {
	if absent(filepath.Join(dir, certificateFile)) && !absent(filepath.Join(dir, Brokers, certificateFile)) {
		return nil, fmt.Errorf("%s is the whole keys folder; give the broker only its own part: --keys %s", dir, filepath.Join(dir, Brokers))
	}
	texts := map[string][]byte{}
	for _, name := range []string{certificateFile, brokerCredsFile, operatorFile, systemFile, accountFile} {
		var err error
		if texts[name], err = os.ReadFile(filepath.Join(dir, name)); errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%s has no %s; copy the whole folder DIR/broker, which tributary keys DIR --address HOST:PORT creates", dir, name)
		} else if err != nil {
			return nil, err
		}
	}
	damaged := func(name string) error {
		return fmt.Errorf("%s is damaged or belongs to other keys; copy the whole folder again", filepath.Join(dir, name))
	}
	token := func(name string) string { return strings.Join(strings.Fields(string(texts[name])), "") }
	b := &Broker{Dir: dir, Accounts: map[string]string{}}
	var err error
	if b.Creds, err = credentials.Read(filepath.Join(dir, brokerCredsFile)); err != nil {
		return nil, err
	} else if b.Creds.Authority == nil {
		return nil, damaged(brokerCredsFile)
	}
	b.Certificate, err = tls.X509KeyPair(texts[certificateFile], texts[certificateFile])
	if err != nil || b.Certificate.Leaf.CheckSignatureFrom(b.Creds.Authority) != nil {
		return nil, damaged(certificateFile)
	}
	if b.Operator, err = jwt.DecodeOperatorClaims(token(operatorFile)); err != nil {
		return nil, damaged(operatorFile)
	}
	for _, name := range []string{systemFile, accountFile} {
		claims, err := jwt.DecodeAccountClaims(token(name))
		if err != nil || claims.Issuer != b.Operator.Subject {
			return nil, damaged(name)
		}
		b.Account, b.Accounts[claims.Subject] = claims.Subject, token(name)
	}
	if text, err := os.ReadFile(filepath.Join(dir, latestFile)); err == nil && b.isLater(string(text)) {
		b.Accounts[b.Account] = string(text)
	}
	return b, b.CheckCertificate(now)
}

// isLater reports whether account is a later version of the cluster's account than the one that was read.
func (b *Broker) isLater(account string) bool {
	have, _ := jwt.DecodeAccountClaims(b.Accounts[b.Account]) // ReadBroker has checked it.
	claims, err := jwt.DecodeAccountClaims(account)
	return err == nil && claims.Issuer == have.Issuer && claims.Subject == have.Subject && claims.IssuedAt > have.IssuedAt
}

// KeepAccount saves a later version of the cluster's account in the folder, so that its revocations survive the loss of
// the broker's store.
func (b *Broker) KeepAccount(account string) error {
	if !b.isLater(account) {
		return nil
	}
	return writeFile(filepath.Join(b.Dir, latestFile), []byte(account))
}

// CheckCertificate returns an error unless the brokers' certificate is valid at the time now.
func (b *Broker) CheckCertificate(now time.Time) error { return b.certificateDates().Check(now) }

// certificateDates returns a stand-in for the brokers' certificate, so that it gets the checks and messages of a
// credentials file.
func (b *Broker) certificateDates() *credentials.File {
	leaf := b.Certificate.Leaf
	return &credentials.File{Path: filepath.Join(b.Dir, certificateFile), Name: Brokers, Role: credentials.Administrator, Authority: leaf, Expires: leaf.NotAfter}
}

// Warnings returns one line for each problem with the folder at the time now. account is the JWT of the cluster's
// account that the broker uses, which may be newer than the folder's.
func (b *Broker) Warnings(account string, now time.Time) []string {
	lines := slices.Concat(b.certificateDates().Warnings(now), b.Creds.Warnings(now))
	if claims, err := jwt.DecodeAccountClaims(account); err == nil && lacksSubjects(claims) {
		lines = append(lines, "the workers' permissions lack subjects that this version uses; on the trusted machine, run this version of: tributary keys DIR --address "+
			strings.Join(b.Creds.Addresses, ","))
	}
	return lines
}

// ServerTLS returns the TLS configuration of the ports for clients, which authenticate with their credentials.
func (b *Broker) ServerTLS() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{b.Certificate}}
}

// RouteTLS returns the TLS configuration of both ends of a route between brokers. Each end must show a certificate of
// the cluster's authority, which signs none but the brokers'.
func (b *Broker) RouteTLS() *tls.Config {
	authority := x509.NewCertPool()
	authority.AddCert(b.Creds.Authority)
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{b.Certificate}, ServerName: credentials.BrokerName,
		RootCAs: authority, ClientCAs: authority, ClientAuth: tls.RequireAndVerifyClientCert}
}
