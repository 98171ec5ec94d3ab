package broker

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"tributary/comm"
)

// ErrOtherCluster is wrapped by Start if the store folder belongs to another cluster, another broker of this
// cluster, or a standalone broker. The store is not modified.
var ErrOtherCluster = errors.New("the store of another broker")

// Cluster configures a broker as one of several that replicate one store, which accepts writes while a majority is
// connected. The zero value is a standalone broker.
type Cluster struct {
	Name   string   // the same on all its brokers, as are their credentials
	Size   int      // number of brokers
	Port   int      // the port on which this broker listens for the others
	Routes []string // HOST:PORT of the other brokers; may include this one
	// FixedNames promises that a broker which replaces another takes its name. A new broker then skips a check that
	// delays the cluster's first election by several seconds.
	FixedNames bool
}

// maxBrokers is the maximum size of a cluster. Brokers without a replica of the store only carry messages.
const maxBrokers = 15

// validate returns an error that lists all problems in c and in the broker's name.
func (c Cluster) validate(broker string) error {
	if c.Name == "" {
		return nil
	}
	var errs []error
	for _, name := range []string{c.Name, broker} {
		if err := comm.ValidToken(name); err != nil {
			errs = append(errs, fmt.Errorf("names of cluster and broker: %w", err))
		}
	}
	if c.Size < 2 || c.Size > maxBrokers {
		errs = append(errs, fmt.Errorf("a cluster has 2 to %d brokers, not %d; it takes 3 to survive a failure", maxBrokers, c.Size))
	}
	if c.Port < 1 || c.Port > math.MaxUint16 {
		errs = append(errs, fmt.Errorf("route port %d is not between 1 and 65535", c.Port))
	}
	for _, r := range c.Routes {
		host, port, _ := net.SplitHostPort(r) // both are empty after an error
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || host == "" {
			errs = append(errs, fmt.Errorf("route %q is not HOST:PORT, with the route port of a broker", comm.Redact(r)))
		}
	}
	return errors.Join(errs...)
}

// clustered adds o's cluster settings, if any, to the NATS server options s, and returns s.
func (o Options) clustered(s *server.Options) *server.Options {
	c := o.Cluster
	if c.Name == "" {
		return s
	}
	// A route sees all messages, so it needs the clients' secret, too.
	user, password := "broker", fmt.Sprintf("%x", sha256.Sum256([]byte(o.Token+o.Password)))
	s.Cluster = server.ClusterOpts{Name: c.Name, Host: o.Host, Port: c.Port, Username: user, Password: password,
		ConnectRetries: math.MaxInt32, PingInterval: routePingEvery, MaxPingsOut: int(routeTimeout / routePingEvery),
		WriteDeadline: routeTimeout}
	s.ReconnectErrorReports = 600 // attempts, one a second
	// The server infers a new cluster's size from the number of routes, and drops routes to itself.
	for i := range c.Size {
		host := net.JoinHostPort(o.Host, strconv.Itoa(c.Port))
		if i < len(c.Routes) {
			host = c.Routes[i]
		}
		s.Routes = append(s.Routes, &url.URL{Scheme: "nats-route", User: url.UserPassword(user, password), Host: host})
	}
	return s
}

// memberFile is the file that records which broker and cluster a store belongs to. A standalone broker has none.
const memberFile = "cluster"

// memberLine is the content of the memberFile.
const memberLine = "broker %s of cluster %s"

// StoreCluster returns the name of the cluster to which the store in dir belongs, or "" if dir names none.
func StoreCluster(dir string) (name string) {
	text, _ := os.ReadFile(filepath.Join(dir, memberFile)) // Start reports a file that cannot be read.
	if _, err := fmt.Sscanf(string(text), memberLine, new(string), &name); err != nil {
		return ""
	}
	return name
}

// claimStore records that the store folder belongs to this broker, or returns an error if it belongs to another.
// NATS would otherwise delete data that its cluster does not know, or serve one replica as the whole store.
func (o Options) claimStore() error {
	const alone = "a broker without a cluster"
	is := alone
	if o.Cluster.Name != "" {
		is = fmt.Sprintf(memberLine, o.Name, o.Cluster.Name)
	}
	file := filepath.Join(o.StoreDir, memberFile)
	text, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	was := strings.TrimSpace(string(text))
	if _, err := os.Stat(filepath.Join(o.StoreDir, server.JetStreamStoreDir)); was == "" && err == nil {
		was = alone
	}
	switch {
	case was == is, was == "" && is == alone:
		return nil
	case was != "":
		return fmt.Errorf("%w: %s belongs to %.160q, and this is %s; start it as before, or with an empty --dir (tributary restore brings jobs to a new cluster)",
			ErrOtherCluster, o.StoreDir, was, is)
	}
	return writeSynced(file, []byte(is+"\n"))
}

// outvoted returns an error if this broker is not connected to a majority of its cluster.
func (b *Broker) outvoted() error {
	c := b.opts.Cluster
	if n := len(b.reach().Peers) + 1; c.Name != "" && n <= c.Size/2 {
		return fmt.Errorf("only %d of the %d brokers of cluster %s can be reached, and the store needs %d: start the others", n, c.Size, c.Name, c.Size/2+1)
	}
	return nil
}

// routeAdvice returns advice for the operator if the NATS log line reports a rejected cluster route, and "" otherwise.
func routeAdvice(line string) string {
	switch {
	case !strings.Contains(line, " - rid:"):
		return ""
	case strings.Contains(line, "Rejecting connection, cluster name"), strings.Contains(line, server.ClusterNameConflict.String()):
		return "a broker of another cluster was refused: compare --cluster and --routes of both"
	case strings.Contains(line, server.DuplicateServerName.String()), strings.Contains(line, "duplicate name"):
		return "two brokers have one name: give each its own --name"
	case strings.Contains(line, "TLS route handshake error"):
		return "a route between brokers failed its TLS handshake: all brokers of a cluster need the same --keys"
	case strings.Contains(line, "authentication error"), strings.Contains(line, "Authorization Violation"):
		return "a broker with other credentials was refused: all of a cluster need the same --keys, --token or --password"
	}
	return ""
}

// clientAdvice returns a message if the NATS log line reports a connection that failed to prove itself, and "" otherwise.
func clientAdvice(line string) string {
	switch {
	case strings.Contains(line, "HTTP request to an HTTPS server"):
		return ignored // a client's watchdog probes the WebSocket port
	case strings.Contains(line, "TLS handshake") && (strings.HasSuffix(line, "EOF") || strings.HasSuffix(line, "connection reset by peer")):
		return ignored // a liveness probe or `tributary doctor` has only opened the port
	case strings.Contains(line, "TLS handshake"):
		return "a connection failed its TLS handshake: it was silent, sent plain text, or has the credentials of another cluster"
	case strings.Contains(line, "authentication error"), strings.Contains(line, "Authentication Timeout"):
		return "a client was refused: its credentials are missing, wrong, expired or revoked"
	}
	return ""
}

// ignored is the advice for a log line that is dropped.
const ignored = "-"

// advised reports whether a NATS log line is about a rejected route or client, and if so logs advice. Both retry at
// least every second, so each piece of advice is logged once a minute.
func (l *natsLogger) advised(line string) bool {
	advice := cmp.Or(routeAdvice(line), clientAdvice(line))
	if advice == "" || advice == ignored {
		return advice == ignored
	}
	if last, ok := l.said.Load(advice); !ok || time.Since(last.(time.Time)) > time.Minute {
		l.said.Store(advice, time.Now())
		l.log.Error(advice, "text", line)
	}
	return true
}
