package broker

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats-server/v2/server"

	"tributary/comm/keys"
)

const (
	// handshakeTimeout limits each stage in which a new connection proves itself: TLS, and then authentication.
	handshakeTimeout = 4 * time.Second
	// syncEvery is how often a broker compares its revocations with those of another broker. It bounds the time for which
	// a broker that missed a revocation serves the revoked party after rejoining its cluster.
	syncEvery = 250 * time.Millisecond
	// accountsDir is the folder in the store that holds the latest version of each account.
	accountsDir = "accounts"
	// accountFile records the account to which a store belongs. A store that was written without keys has none.
	accountFile = "account"
)

// secure adds WebSocket and, if o has keys, TLS and the operator mode to the NATS server options s.
func (o Options) secure(s *server.Options) error {
	if o.WebSocket != 0 {
		// SameOrigin keeps web pages away from a broker without credentials.
		s.Websocket = server.WebsocketOpts{Host: o.Host, Port: o.WebSocket, NoTLS: o.Keys == nil, SameOrigin: true, HandshakeTimeout: handshakeTimeout}
	}
	k := o.Keys
	if k == nil {
		return nil
	}
	resolver, err := server.NewDirAccResolver(filepath.Join(s.StoreDir, accountsDir), 0, syncEvery, server.NoDelete)
	if err != nil {
		return err
	}
	for key, token := range k.Accounts {
		if err := resolver.Store(key, token); err != nil { // keeps a later version
			resolver.Close()
			return err
		}
	}
	s.TrustedOperators, s.SystemAccount, s.AccountResolver = []*jwt.OperatorClaims{k.Operator}, k.Operator.SystemAccount, resolver
	s.TLSConfig, s.TLSTimeout, s.AuthTimeout = k.ServerTLS(), handshakeTimeout.Seconds(), handshakeTimeout.Seconds()
	if o.WebSocket != 0 {
		s.Websocket.TLSConfig = k.ServerTLS()
	}
	if o.Cluster.Name != "" {
		s.Cluster.Username, s.Cluster.Password = "", ""
		s.Cluster.TLSConfig, s.Cluster.TLSTimeout = k.RouteTLS(), handshakeTimeout.Seconds()
		for _, route := range s.Routes {
			route.User = nil
		}
	}
	return nil
}

// newServer returns a NATS server that has not started, and that will have the cluster's account before it listens.
//
// NATS itself loads the account that early only if the store has one of its streams. Otherwise it waits for the first
// client, and refuses that client if a route registers a placeholder for the account at the same moment.
func (o Options) newServer(settings *server.Options) (*server.Server, error) {
	srv, err := server.NewServer(settings)
	if err != nil || o.Keys == nil || o.hasStream() {
		return srv, err
	}
	if _, err := srv.LookupAccount(o.Keys.Account); err != nil {
		srv.Shutdown()
		return nil, fmt.Errorf("load the account of %s: %w", o.Keys.Dir, err)
	}
	return srv, nil
}

// hasStream reports whether the store has a stream of the cluster's account.
func (o Options) hasStream() bool {
	streams, _ := os.ReadDir(filepath.Join(o.StoreDir, server.JetStreamStoreDir, o.Keys.Account, "streams")) // A new store lacks the folder.
	return len(streams) > 0
}

// keysWatch is the state of the periodic check of a broker's keys.
type keysWatch struct {
	account string             // the JWT at the last check
	claims  *jwt.AccountClaims // the account as revokeRetired last applied it
	next    time.Time
	logged  map[string]bool
}

// watchKeys runs when the account has changed, and otherwise once an hour. It syncs the account to disk, which NATS
// does not do, so that a revocation survives a power failure. It also logs new warnings about the keys.
func (b *Broker) watchKeys(now time.Time) {
	k, w := b.opts.Keys, &b.keys
	if k == nil {
		return
	}
	file, err := os.OpenFile(filepath.Join(b.opts.StoreDir, accountsDir, k.Account+".jwt"), os.O_RDWR, 0)
	if err != nil {
		return // cannotStore reports a broken disk
	}
	defer file.Close()
	account, err := b.srv.AccountResolver().Fetch(k.Account)
	if err != nil {
		return
	}
	b.revokeRetired(account, now)
	if account == w.account && now.Before(w.next) || file.Sync() != nil {
		return
	}
	w.account, w.next = account, now.Add(time.Hour)
	lines := k.Warnings(account, now)
	if k.KeepAccount(account) != nil {
		lines = append(lines, "the latest revocations are only in the store, because "+k.Dir+" is read-only; copy DIR/broker there again, so that they survive a lost store")
	}
	for _, line := range lines {
		if !w.logged[line] {
			w.logged[line] = true
			b.opts.Logger.Warn(line)
		}
	}
}

// revokeRetired disconnects and refuses the holders of renewed files whose time is over. account is the current JWT.
func (b *Broker) revokeRetired(account string, now time.Time) {
	claims, err := jwt.DecodeAccountClaims(account)
	if err != nil || !keys.RevokeRetired(claims, now) {
		return
	}
	if applied := b.keys.claims; applied != nil && applied.ID == claims.ID && len(applied.Revocations) == len(claims.Revocations) {
		return
	}
	live, err := b.srv.LookupAccount(claims.Subject)
	if err != nil {
		return
	}
	for {
		b.srv.UpdateAccountClaims(live, claims)
		b.keys.claims = claims
		// If a newer account has arrived meanwhile, that update may have undone its revocations.
		latest, err := b.srv.AccountResolver().Fetch(claims.Subject)
		if err != nil || latest == account {
			return
		}
		if claims, err = jwt.DecodeAccountClaims(latest); err != nil {
			return
		}
		account = latest
		keys.RevokeRetired(claims, now)
	}
}

// CertificateExpiry returns when the broker's certificate expires, or the zero time if it has no keys.
func (b *Broker) CertificateExpiry() time.Time {
	if b.opts.Keys == nil {
		return time.Time{}
	}
	return b.opts.Keys.Certificate.Leaf.NotAfter
}

// CheckCertificate returns an error if the broker's certificate has expired, so that no client can connect any more.
func (b *Broker) CheckCertificate() error {
	if b.opts.Keys == nil {
		return nil
	}
	return b.opts.Keys.CheckCertificate(time.Now())
}

// WebSocketURL returns the address of the WebSocket port. It must be called only if [Options.WebSocket] is set.
func (b *Broker) WebSocketURL() string { return b.srv.WebsocketURL() }
