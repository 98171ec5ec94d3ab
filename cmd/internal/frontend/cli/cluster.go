package cli

import (
	"context"
	"fmt"
	"log/slog"
	"strings"

	"tributary/cluster/gossip"
	"tributary/internal/core/login"
)

// Secret is a flag's value that is never printed. The user gives either the value itself, or @FILE to read it from a
// file.
type Secret string

// UnmarshalText sets s to b or, if b has the form @FILE, to the trimmed content of that file, which must not be empty.
func (s *Secret) UnmarshalText(b []byte) error {
	*s = Secret(b)
	if name, ok := strings.CutPrefix(string(b), "@"); ok {
		text, err := ReadSettings(name)
		if err != nil {
			return err
		}
		if *s = Secret(strings.TrimSpace(string(text))); *s == "" {
			return fmt.Errorf("%s is empty", name)
		}
	}
	return nil
}

// String hides the secret from logs and errors.
func (s Secret) String() string {
	if s == "" {
		return ""
	}
	return "REDACTED"
}

// GoString hides the secret from the format %#v.
func (s Secret) GoString() string { return s.String() }

// Cluster holds the flags with which a process finds the others by gossip.
type Cluster struct {
	Join      []string `help:"Find the broker through any of these cluster members; a name may have several addresses." placeholder:"HOST:PORT"`
	GossipKey Secret   `help:"Key of the cluster's gossip, in base64, or @FILE." placeholder:"KEY"`
	Token     Secret   `help:"Token of the broker, or @FILE." placeholder:"TOKEN"`
}

func (c Cluster) key() ([]byte, error) {
	key, ok := login.DecodeGossipKey(string(c.GossipKey))
	if !ok {
		return nil, fmt.Errorf("--gossip-key is not 16, 24 or 32 bytes in base64; tributary keys DIR makes one")
	}
	return key, nil
}

// Lister lists the cluster's processes. gossip.Member and gossip.Guest implement it.
type Lister interface {
	Nodes(context.Context) ([]gossip.Node, error)
}

// Guest returns a client that queries the members at --join, or nil without that flag.
func (c Cluster) Guest(log *slog.Logger) (Lister, error) {
	if len(c.Join) == 0 {
		return nil, nil
	}
	key, err := c.key()
	if err != nil {
		return nil, err
	}
	return &gossip.Guest{Join: c.Join, Key: key, Logger: log}, nil
}

// Member returns a gossip member that listens at bind, or nil if bind is empty.
func (c Cluster) Member(bind, name, role string, log *slog.Logger) (*gossip.Member, error) {
	if bind == "" {
		return nil, nil
	}
	key, err := c.key()
	if err != nil {
		return nil, err
	}
	at, err := gossip.ParseBind(bind)
	if err != nil {
		return nil, err
	}
	return gossip.New(gossip.Options{Name: name, Role: role, Version: Release(), Bind: at, Join: c.Join, Key: key, Logger: log})
}
