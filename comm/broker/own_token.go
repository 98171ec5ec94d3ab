package broker

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"

	"tributary/internal/base/loopback"
)

// OwnToken selects the token that a broker on loopback demands if it is given no credential. Clients of the same Unix
// user find that token by themselves, and other users are refused.
type OwnToken int

const (
	// NoOwnToken admits every user of the machine, which suits only tests.
	NoOwnToken OwnToken = iota
	// TokenOfUser is the user's lasting token, which the brokers of a cluster on one machine can share.
	TokenOfUser
	// TokenOfRun is new at each start. Clients also find it in [Records], so the user needs no home folder.
	TokenOfRun
)

// Records returns the folder in which a broker with [TokenOfRun] and the given store records its address and token.
func Records(storeDir string) string { return filepath.Join(storeDir, "ports") }

// ownRecords holds the records of a broker that has an [OwnToken].
type ownRecords struct {
	required, optional string // folders; required is empty if the broker has no own token
	all                []*loopback.Record
}

// noUserToken wraps an error in the user's folder.
func noUserToken(err error) error {
	return fmt.Errorf("its token cannot be kept in your folder (%w): set XDG_STATE_HOME to a writable folder, or give the broker --token or --keys", err)
}

// chooseToken sets the broker's own token, if it needs one. It records the ports before the broker listens, so that a
// client that starts at the same time waits for the token, and is not refused.
func (b *Broker) chooseToken() (err error) {
	o, r := &b.opts, &b.records
	if o.OwnToken == NoOwnToken || o.hasCredential() {
		return nil
	}
	if o.OwnToken == TokenOfRun {
		o.Token, r.required = rand.Text(), Records(o.StoreDir)
		r.optional, _ = loopback.UserRecords()
	} else if o.Token, err = loopback.UserToken(); err != nil {
		return noUserToken(err)
	} else if r.required, err = loopback.UserRecords(); err != nil {
		return noUserToken(err)
	}
	for _, port := range []int{o.Port, o.WebSocket} {
		if port <= 0 { // No client knows a free port before it is printed.
			continue
		}
		at, err := net.ResolveTCPAddr("tcp", net.JoinHostPort(strings.Trim(o.Host, "[]"), strconv.Itoa(port)))
		if err != nil {
			return err
		}
		if err := r.add(at.AddrPort(), ""); err != nil {
			return err
		}
	}
	return nil
}

// publishToken gives the broker's own token to the clients of the ports on which it listens.
func (b *Broker) publishToken() error {
	if b.records.required == "" {
		return nil
	}
	at := b.srv.Addr().(*net.TCPAddr).AddrPort()
	if err := b.records.add(at, b.opts.Token); err != nil || b.opts.WebSocket == 0 {
		return err
	}
	u, err := url.Parse(b.WebSocketURL())
	if err != nil {
		return err
	}
	port, _ := strconv.ParseUint(u.Port(), 10, 16) // The server has formatted it.
	return b.records.add(netip.AddrPortFrom(at.Addr(), uint16(port)), b.opts.Token)
}

func (r *ownRecords) add(at netip.AddrPort, token string) error {
	addTo := func(dir string) error {
		record, err := loopback.Create(dir, at)
		if err != nil {
			return fmt.Errorf("record its port: %w", err)
		}
		r.all = append(r.all, record)
		return record.Set(token)
	}
	if r.optional != "" {
		_ = addTo(r.optional) // Only a command that names the run by its address needs this record.
	}
	return addTo(r.required)
}

// withdraw makes clients wait, because the broker is about to give up its ports.
func (r *ownRecords) withdraw() {
	for _, record := range r.all {
		_ = record.Set("") // close follows in a moment.
	}
}

func (r *ownRecords) close() (err error) {
	for _, record := range r.all {
		err = errors.Join(err, record.Close())
	}
	return err
}

// Token returns the token that the broker demands, or "".
func (b *Broker) Token() string { return b.opts.Token }
