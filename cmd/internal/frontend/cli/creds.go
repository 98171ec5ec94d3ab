package cli

import (
	"log/slog"
	"sync"

	"tributary/cluster/gossip"
	"tributary/comm/credentials"
	"tributary/internal/core/login"
)

func (b Broker) login() login.Settings {
	return login.Settings{NATS: b.NATS, Join: b.Join, GossipKey: string(b.GossipKey), Token: string(b.Token), Creds: b.Creds, NKey: b.NKey, CA: b.CA,
		Records: b.Records}
}

// CredsFile returns the parsed credentials file that --creds names. It returns nil if the flag is not set or the file
// cannot be read. Dial reports why a file is unreadable.
func (b Broker) CredsFile() *credentials.File { return b.login().CredsFile() }

// warnedOfMode is the set of paths whose permissions warnOfMode has already checked.
var warnedOfMode sync.Map

// warnOfMode prints a warning, once, if every user of the machine can read the key file at path.
func warnOfMode(path string) {
	if _, again := warnedOfMode.LoadOrStore(path, true); !again {
		if line := credentials.ModeWarning(path); line != "" {
			Waiting("warning: " + line)
		}
	}
}

// NamesCluster reports whether the flags select a cluster, through --nats, --join or the addresses in --creds. It is
// also true if the --creds file is unreadable, so that the caller tries to connect and reports that error.
func (b Broker) NamesCluster() bool {
	return b.NATS != "" || len(b.Join) > 0 || b.login().CredsNameBrokers() || b.Creds != "" && b.CredsFile() == nil
}

// gossipFlags returns the gossip flags, with the key from --creds unless --gossip-key is given.
func (b Broker) gossipFlags() (Cluster, error) {
	join, key, err := b.login().Gossip()
	return Cluster{Join: join, GossipKey: Secret(key), Token: b.Token}, err
}

// Guest is [Cluster.Guest] with the gossip key of --creds.
func (b Broker) Guest(log *slog.Logger) (Lister, error) {
	c, err := b.gossipFlags()
	if err != nil {
		return nil, err
	}
	return c.Guest(log)
}

// Member is [Cluster.Member] with the gossip key of --creds.
func (b Broker) Member(bind, name, role string, log *slog.Logger) (*gossip.Member, error) {
	c, err := b.gossipFlags()
	if err != nil {
		return nil, err
	}
	return c.Member(bind, name, role, log)
}
