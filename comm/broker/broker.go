// Package broker runs a NATS server with JetStream inside this process.
//
// It is the zero-configuration broker for a single machine and for tests. Subjects, messages and client code are the
// same as with an external NATS server.
//
// Several brokers can form a [Cluster], which replicates the store. Every JetStream message is synced to disk before it
// is acknowledged, which suits small records but not bulk data. The store's memory and disk use are bounded.
package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gofrs/flock"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"tributary/comm/keys"
)

var (
	// ErrPortInUse is wrapped by Start when another process listens on the
	// address. Starting again is safe; it helps once that process is gone.
	ErrPortInUse = errors.New("port in use")
	// ErrStoreInUse is wrapped by Start when another broker runs on the store
	// directory. Starting again is safe; it helps once that broker is gone.
	ErrStoreInUse = errors.New("store folder in use")
	// ErrOpenToAll is returned by Start for a host that other machines can
	// reach and no credentials. Retrying does not help.
	ErrOpenToAll = errors.New("refusing to listen beyond this machine without credentials; use --keys, a token or a user and password, or listen on 127.0.0.1")
	// ErrPlaintext is wrapped by Start for a host that other machines can reach, without Keys or Plaintext.
	ErrPlaintext = errors.New("refusing to listen beyond this machine without TLS")
)

// readyTimeout is how long the server may take to listen after reading its store. It is also the interval between log
// lines while it is still reading.
var readyTimeout = 5 * time.Second

const (
	// The store holds small records that can be derived again (leases,
	// records, decisions), never tensors, so these bounds are generous.
	maxStoreMemory = 64 << 20
	maxStoreDisk   = 4 << 30
	// writeDeadline limits one write of up to 64 MiB to a client, even while its bytes move, so it must suit the slowest
	// link. MaxPending bounds the memory that such a client takes.
	writeDeadline = time.Hour
	// flushGrace is how long a broker that shuts down waits for clients to take their last messages.
	flushGrace = 2 * time.Second
)

// Options says where a broker listens and where it keeps its store. The zero
// value is a broker on a free loopback port with a store that Close removes.
type Options struct {
	Host       string       // address to listen on; default 127.0.0.1
	Port       int          // 1 to 65535; 0 or -1 takes any free port
	StoreDir   string       // JetStream's directory, created if absent; empty: a temporary one, removed by Close
	MaxPayload int32        // largest message in bytes; default 8 MiB, at most 64 MiB
	MaxPending int64        // bytes queued for one slow connection before it is closed; default 256 MiB
	Name       string       // the server's name, shown to operators; default: a random one
	Logger     *slog.Logger // nil discards
	Cluster    Cluster      // requires a Name that is stable across restarts

	WebSocket int // a port for WebSocket clients; 0 opens none, -1 takes any free port

	// One of User and Password, Token and Keys is required unless Host is loopback.
	User, Password string
	Token          string
	// Keys, from [keys.ReadBroker], turn on TLS and admit the holders of the cluster's credentials files.
	Keys *keys.Broker
	// OwnToken applies if there is none of these.
	OwnToken OwnToken
	// Plaintext allows a Host beyond loopback without Keys.
	Plaintext bool
}

func (o Options) hasCredential() bool { return o.Keys != nil || o.User != "" || o.Token != "" }

// String shows o with its secrets hidden.
func (o Options) String() string {
	hide := func(s string) string {
		if s != "" {
			return "REDACTED"
		}
		return ""
	}
	return fmt.Sprintf("{host %s port %d store %q max_payload %d max_pending %d name %q user %q password %s token %s}",
		o.Host, o.Port, o.StoreDir, o.MaxPayload, o.MaxPending, o.Name, o.User, hide(o.Password), hide(o.Token))
}

func (o Options) withDefaults() Options {
	if o.Host == "" {
		o.Host = "127.0.0.1"
	}
	if o.Port == 0 {
		o.Port = server.RANDOM_PORT
	}
	if o.MaxPayload == 0 {
		o.MaxPayload = 8 << 20
	}
	if o.MaxPending == 0 {
		o.MaxPending = 256 << 20
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o
}

// validate returns an error that lists all problems in o. Defaults must already be filled in.
func (o Options) validate() error {
	errs := []error{o.Cluster.validate(o.Name)}
	if o.Port < -1 || o.Port > 65535 {
		errs = append(errs, fmt.Errorf("port %d is not between 1 and 65535", o.Port))
	}
	if o.MaxPayload < 1024 || o.MaxPayload > 64<<20 {
		errs = append(errs, fmt.Errorf("max payload of %d bytes is not between 1 KiB and 64 MiB", o.MaxPayload))
	}
	if o.MaxPending < int64(o.MaxPayload) {
		errs = append(errs, fmt.Errorf("max pending of %d bytes holds not even one message of %d bytes", o.MaxPending, o.MaxPayload))
	}
	if (o.User == "") != (o.Password == "") {
		errs = append(errs, errors.New("user and password go together"))
	}
	if o.User != "" && o.Token != "" {
		errs = append(errs, errors.New("give a user and password or a token, not both"))
	}
	if o.WebSocket < -1 || o.WebSocket > 65535 || o.WebSocket > 0 && o.WebSocket == o.Port {
		errs = append(errs, fmt.Errorf("--websocket %d is not a port of its own between 1 and 65535", o.WebSocket))
	}
	if o.Keys != nil && (o.User != "" || o.Token != "") {
		errs = append(errs, errors.New("a broker takes either --keys or a token or password; leave out --token and --user, and unset TRIBUTARY_TOKEN"))
	}
	switch {
	case isLoopback(o.Host) || o.Keys != nil:
	case !o.Plaintext:
		errs = append(errs, ErrPlaintext)
	case !o.hasCredential():
		errs = append(errs, ErrOpenToAll)
	}
	return errors.Join(errs...)
}

// isLoopback reports whether host is reachable only from this machine. It is false for every name but localhost, because
// DNS records may change.
func isLoopback(host string) bool {
	if strings.EqualFold(host, "localhost") {
		return true
	}
	ip := net.ParseIP(strings.Trim(host, "[]"))
	return ip != nil && ip.IsLoopback()
}

// Broker is a running server. Its methods may be called concurrently.
type Broker struct {
	opts     Options
	srv      *server.Server
	lock     *flock.Flock
	remove   string         // temporary store to remove at Close; empty: none
	unused   bool           // the store was new, and Start has not succeeded yet
	own      *nats.Conn     // the connection on which answer replies
	quit     chan struct{}  // closed to end the watchers
	watchers sync.WaitGroup // mend and watchRoutes
	progress routeWatch
	keys     keysWatch // used by Start and then by mend
	records  ownRecords
	peers    sync.Map // the names of all brokers to which there has been a route
	once     sync.Once
	err      error // the result of Close
}

// Start runs a broker and returns once it accepts connections and JetStream is ready. It first reads the store, without
// a timeout, and logs while it does. After an error nothing is left running and the store is unlocked. The server
// installs no signal handlers.
func Start(o Options) (*Broker, error) {
	o = o.withDefaults()
	addr := net.JoinHostPort(o.Host, fmt.Sprint(max(o.Port, 0)))
	if err := o.validate(); err != nil {
		return nil, fmt.Errorf("broker on %s: %w", addr, err)
	}
	b := &Broker{opts: o, quit: make(chan struct{}), keys: keysWatch{logged: map[string]bool{}}}
	if err := b.openStore(); err != nil {
		b.closeStore()
		return nil, fmt.Errorf("broker on %s: %w", addr, err)
	}
	log := &natsLogger{log: o.Logger, fatal: make(chan string, 1)}
	var srv *server.Server
	var settings *server.Options
	err := b.chooseToken()
	if err == nil {
		err = b.checkNewName()
	}
	if err == nil {
		settings, err = b.opts.settings()
	}
	if err == nil {
		srv, err = b.opts.newServer(settings)
	}
	if err != nil {
		b.closeStore()
		return nil, fmt.Errorf("broker on %s: %w", addr, err)
	}
	srv.SetLogger(log, false, false)
	b.srv = srv
	if err = b.waitReady(log); err == nil {
		err = b.publishToken()
	}
	if err == nil {
		err = b.answer()
		b.watchKeys(time.Now())
	}
	b.watchers.Go(b.mend)
	if o.Cluster.Name != "" {
		b.watchers.Go(b.watchRoutes)
	}
	if err != nil {
		b.Close()
		return nil, fmt.Errorf("broker on %s: %w", addr, err)
	}
	b.unused = false
	o.Logger.Info("broker is up", "url", b.URL(), "store", b.opts.StoreDir)
	return b, nil
}

// settings returns the options of the NATS server.
func (o Options) settings() (*server.Options, error) {
	s := o.clustered(&server.Options{
		ServerName: o.Name, Host: o.Host, Port: o.Port, NoSigs: true,
		MaxPayload: o.MaxPayload, MaxPending: o.MaxPending, WriteDeadline: writeDeadline,
		Username: o.User, Password: o.Password, Authorization: o.Token,
		JetStream: true, StoreDir: o.StoreDir, SyncAlways: true,
		JetStreamMaxMemory: maxStoreMemory, JetStreamMaxStore: maxStoreDisk,
	})
	return s, o.secure(s)
}

// waitReady starts the NATS server and waits until it is ready or has failed.
func (b *Broker) waitReady(log *natsLogger) error {
	// Start reads the store and then listens. A large store on a slow disk takes minutes, and a timeout would only
	// restart the read.
	started := make(chan struct{})
	go func() {
		defer close(started)
		b.srv.Start()
	}()
	say := time.NewTicker(readyTimeout)
	defer say.Stop()
	for began, reading := time.Now(), true; reading; {
		select {
		case <-started:
			reading = false
		case msg := <-log.fatal:
			return b.explain(msg)
		case <-say.C:
			b.opts.Logger.Warn("the broker reads its store before it serves", "store", b.opts.StoreDir, "for", time.Since(began).Round(time.Second))
		}
	}
	for end, ready := time.Now().Add(readyTimeout), false; !ready; { // cluster routes start listening asynchronously
		ready = b.srv.ReadyForConnections(50 * time.Millisecond)
		select {
		case msg := <-log.fatal:
			return b.explain(msg)
		default:
		}
		if !ready && time.Now().After(end) {
			return fmt.Errorf("not ready after %v", readyTimeout)
		}
	}
	if !b.srv.JetStreamEnabled() {
		return fmt.Errorf("JetStream did not start on %s", b.opts.StoreDir)
	}
	return nil
}

// explain converts the NATS server's fatal log message, its only report of a failed start, into an error with advice.
func (b *Broker) explain(msg string) error {
	if strings.Contains(msg, "address already in use") {
		if strings.Contains(msg, "websocket") {
			return fmt.Errorf("WebSocket %w: %d; choose another --websocket", ErrPortInUse, b.opts.WebSocket)
		}
		if strings.Contains(msg, "router port") {
			return fmt.Errorf("route %w: %d; give each broker of a machine its own --route-port", ErrPortInUse, b.opts.Cluster.Port)
		}
		return fmt.Errorf("%w; choose another port, or 0 for any free one", ErrPortInUse)
	}
	if strings.Contains(msg, "permission denied") && strings.Contains(msg, "listen") {
		return fmt.Errorf("%s; a port below 1024 needs the capability CAP_NET_BIND_SERVICE, or choose a higher one", msg)
	}
	return errors.New(msg)
}

// openStore makes and locks the store folder.
func (b *Broker) openStore() error {
	if b.opts.StoreDir == "" {
		dir, err := os.MkdirTemp("", "tributary-broker-")
		if err != nil {
			return fmt.Errorf("temporary store: %w", err)
		}
		b.opts.StoreDir, b.remove = dir, dir
	}
	if err := os.MkdirAll(b.opts.StoreDir, 0o700); err != nil {
		return fmt.Errorf("store folder: %w", err)
	}
	if err := b.lockStore(); err != nil {
		return err
	}
	b.unused = !slices.ContainsFunc(storeEntries, func(name string) bool {
		_, err := os.Lstat(filepath.Join(b.opts.StoreDir, name))
		return !errors.Is(err, fs.ErrNotExist)
	})
	if err := b.opts.checkStoreKeys(); err != nil {
		return err
	}
	if err := b.opts.claimStore(); err != nil {
		return err
	}
	if err := b.opts.adoptStore(); err != nil {
		return err
	}
	return b.opts.forgetExpiries()
}

// forgetExpiries deletes the index in which NATS keeps when messages expire, so that NATS rebuilds it. NATS trusts that
// index even if the store has lost its last messages, and the leases that return with such a loss would never end.
func (o Options) forgetExpiries() error {
	indexes, err := fs.Glob(os.DirFS(o.StoreDir), server.JetStreamStoreDir+"/*/streams/*/msgs/thw.db")
	for _, name := range indexes {
		err = errors.Join(err, os.Remove(filepath.Join(o.StoreDir, name)))
	}
	return err
}

// lockStore locks the store folder. Two servers would silently corrupt one store, and NATS itself takes no lock.
func (b *Broker) lockStore() error {
	dir := b.opts.StoreDir
	b.lock = flock.New(filepath.Join(dir, "broker.lock"), flock.SetFlag(os.O_CREATE|os.O_RDWR))
	switch locked, err := b.lock.TryLock(); {
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("store folder %s is not writable: %w", dir, err)
	case err != nil:
		return fmt.Errorf("store folder %s cannot be locked: %w; choose a folder on a local disk", dir, err)
	case !locked:
		return fmt.Errorf("%w: %s; stop the other broker or choose another folder", ErrStoreInUse, dir)
	}
	return nil
}

// storeEntries are the files and folders that tie a store folder to the flags of its first start.
var storeEntries = []string{server.JetStreamStoreDir, memberFile, accountFile, accountsDir}

// closeStore removes the broker's records and unlocks the store. After a failed first start it empties it again, so that other flags can be tried.
func (b *Broker) closeStore() error {
	errs := []error{b.records.close()}
	for _, name := range storeEntries {
		if b.unused {
			errs = append(errs, os.RemoveAll(filepath.Join(b.opts.StoreDir, name)))
		}
	}
	if b.lock != nil {
		errs = append(errs, b.lock.Close()) // closing unlocks
	}
	if b.remove != "" {
		errs = append(errs, os.RemoveAll(b.remove))
	}
	return errors.Join(errs...)
}

// URL returns the address that clients connect to, with the port that was
// taken and without credentials.
func (b *Broker) URL() string { return b.srv.ClientURL() }

// Ready returns nil while the broker serves, can store and, in a cluster, holds a current replica of the store.
// Otherwise it returns the reason.
func (b *Broker) Ready() error {
	if err := cmp.Or(b.CheckCertificate(), b.cannotStore(), b.outvoted()); err != nil {
		return err
	}
	if h := health(b.srv.Healthz); h.Status != "ok" {
		return fmt.Errorf("the broker at %s is not ready: %s", b.URL(), h.Error)
	}
	return b.lacksReplica()
}

// Clients returns the number of open client connections, including those within this process.
func (b *Broker) Clients() int { return b.srv.NumClients() }

// Traffic returns the total number of bytes that the broker has received and sent.
func (b *Broker) Traffic() (in, out uint64) {
	v, err := b.srv.Varz(nil)
	if err != nil {
		return 0, 0 // it never fails without options
	}
	return uint64(v.InBytes), uint64(v.OutBytes)
}

// Connect returns a connection that bypasses the network, with the broker's
// own credentials; opts come after them. It does not outlive the broker: after
// Close it never reconnects, so close it first. To survive a restart of the
// broker on the same port, connect to [Broker.URL] instead.
func (b *Broker) Connect(opts ...nats.Option) (*nats.Conn, error) {
	all := []nats.Option{nats.InProcessServer(b.srv)}
	url := b.URL()
	switch {
	case b.opts.Keys != nil:
		url = "nats://in-process" // the connection does not leave this process, so it needs no TLS
		all = append(all, nats.UserJWTAndSeed(b.opts.Keys.Creds.JWT, b.opts.Keys.Creds.Seed))
	case b.opts.Token != "":
		all = append(all, nats.Token(b.opts.Token))
	case b.opts.User != "":
		all = append(all, nats.UserInfo(b.opts.User, b.opts.Password))
	}
	nc, err := nats.Connect(url, append(all, opts...)...)
	if err != nil {
		return nil, fmt.Errorf("connect to the broker in this process: %w", err)
	}
	return nc, nil
}

// Close stops the server, closes its connections and waits until the store is closed. Acknowledged writes are on disk;
// messages in transit are dropped. Repeated calls return the same error.
func (b *Broker) Close() error {
	b.once.Do(func() {
		close(b.quit)
		b.watchers.Wait()
		if b.own != nil {
			b.own.Close()
		}
		b.records.withdraw()
		b.shutdown()
		if err := b.closeStore(); err != nil {
			b.err = fmt.Errorf("close broker store: %w", err)
		}
	})
	return b.err
}

// shutdown stops the NATS server. It waits for the store to close, but not for a write to a client that does not read,
// which NATS cannot interrupt before writeDeadline.
func (b *Broker) shutdown() {
	listened := b.srv.Addr() != nil
	done := make(chan struct{})
	go func() {
		defer close(done)
		b.srv.Shutdown()
		b.srv.WaitForShutdown()
	}()
	for storeClosed := false; !storeClosed; {
		storeClosed = listened && b.srv.Addr() == nil // The server closes its store before its listener.
		select {
		case <-done:
			return
		case <-time.After(flushGrace):
		}
	}
}

// natsLogger forwards the NATS server's log to slog. The server's notices are verbose, so they are logged at debug
// level.
type natsLogger struct {
	log   *slog.Logger
	fatal chan string // receives the first fatal line; capacity 1
	said  sync.Map    // by advice: when it was logged last
}

func (l *natsLogger) line(level slog.Level, f string, a []any) {
	if text := fmt.Sprintf(f, a...); !l.advised(text) {
		l.log.Log(context.Background(), level, "broker", "text", text)
	}
}

func (l *natsLogger) Noticef(f string, a ...any) { l.line(slog.LevelDebug, f, a) }
func (l *natsLogger) Warnf(f string, a ...any)   { l.line(slog.LevelWarn, f, a) }
func (l *natsLogger) Errorf(f string, a ...any)  { l.line(slog.LevelError, f, a) }
func (l *natsLogger) Debugf(string, ...any)      {}
func (l *natsLogger) Tracef(string, ...any)      {}

// Fatalf passes the server's fatal message to Start instead of exiting the process.
func (l *natsLogger) Fatalf(f string, a ...any) {
	select {
	case l.fatal <- fmt.Sprintf(f, a...):
	default:
	}
}
