// Package login turns the ways to name and enter a cluster into the options of its connections, so that commands and Go
// programs connect alike.
package login

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/url"
	"os"
	"strings"

	"github.com/nats-io/nats.go"

	"tributary/comm"
	"tributary/comm/credentials"
	"tributary/comm/direct"
)

// Settings hold the values of the commands' flags of the same names.
type Settings struct {
	NATS             string
	Join             []string
	GossipKey, Token string
	Creds, NKey, CA  string // These are paths of files.
	Records          string // Records is [comm.Options.Records].
}

// CredsFile returns the parsed file Creds, or nil if there is none or it cannot be read. [comm.DialNATS] reports why a
// file is unreadable.
func (s Settings) CredsFile() *credentials.File {
	if s.Creds == "" {
		return nil
	}
	file, _ := credentials.Read(s.Creds)
	return file
}

// CredsNameBrokers reports whether the file Creds has the brokers' addresses.
func (s Settings) CredsNameBrokers() bool {
	file := s.CredsFile()
	return file != nil && len(file.Addresses) > 0
}

// Gossip returns the members to ask for a broker, and their key in base64. The key of the file Creds is the default.
func (s Settings) Gossip() (join []string, key string, err error) {
	if s.Creds == "" || s.GossipKey != "" {
		return s.Join, s.GossipKey, nil
	}
	file, err := credentials.Read(s.Creds)
	if err != nil {
		return nil, "", err
	}
	if file.Role != "" && file.GossipKey == "" {
		return nil, "", nil // A worker's credentials have no gossip key. They list the brokers, so gossip is not needed.
	}
	return s.Join, file.GossipKey, nil
}

// DecodeGossipKey returns the bytes of a key in base64, and reports whether it is empty or has a valid length.
func DecodeGossipKey(text string) (key []byte, ok bool) {
	key, err := base64.StdEncoding.DecodeString(text)
	n := len(key)
	return key, err == nil && (n == 0 || n == 16 || n == 24 || n == 32)
}

// Broker returns the address and the credentials for a connection to the broker. The function find looks for a broker
// by gossip, and may be nil. Broker fails only if the file NKey is unusable.
func (s Settings) Broker(find func(context.Context) (string, error)) (comm.Options, error) {
	o := comm.Options{URL: s.NATS, Creds: s.Creds, Records: s.Records}
	if s.NKey != "" {
		key, err := nats.NkeyOptionFromSeed(s.NKey)
		if err != nil {
			return o, fmt.Errorf("%s: %w", s.NKey, err)
		}
		o.Extra = append(o.Extra, key)
	}
	if s.CA != "" {
		o.Extra = append(o.Extra, nats.RootCAs(s.CA))
	}
	if s.Token != "" {
		o.Extra = append(o.Extra, nats.Token(s.Token))
	}
	inFile := s.CredsNameBrokers()
	if !inFile {
		o.URL = cmp.Or(s.NATS, nats.DefaultURL)
	}
	if s.NATS == "" && (len(s.Join) > 0 || !inFile) {
		o.Find = find
	}
	return o, nil
}

// Direct returns the credentials for direct connections to servers, which are the same as for the broker.
func (s Settings) Direct() (direct.Credentials, error) {
	c := direct.Credentials{Token: s.Token}
	first, _, _ := strings.Cut(s.NATS, ",")
	if u, err := url.Parse(first); err == nil && u.User != nil {
		if password, ok := u.User.Password(); ok {
			c.User, c.Password = u.User.Username(), password
		} else {
			c.Token = u.User.Username()
		}
	}
	name := cmp.Or(s.Creds, s.NKey)
	if name == "" {
		return c, nil
	}
	text, err := s.readKeyFile(name)
	if err == nil {
		c.Key, err = direct.ReadKey(text)
	}
	if err != nil {
		return c, fmt.Errorf("%s: %w", name, err)
	}
	return c, nil
}

// maxKeyFile limits how many bytes of a file are searched for a key.
const maxKeyFile = 1 << 20

func (s Settings) readKeyFile(name string) ([]byte, error) {
	if creds := s.CredsFile(); creds != nil {
		return creds.Format(), nil // This removes stray line breaks, which a file sent by email may have.
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxKeyFile))
}

// UsesTLS reports whether a connection to the broker uses TLS, in which case direct connections use it too.
func UsesTLS(broker comm.Conn) bool {
	_, err := comm.Raw(broker).TLSConnectionState()
	return err == nil
}
