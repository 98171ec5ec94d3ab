package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/serve"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/launcher/machines"
	"tributary/cmd/internal/launcher/recovery"
	"tributary/cmd/internal/local/rundir"
	"tributary/comm/broker"
	"tributary/internal/base/private"
	"tributary/internal/server/cluster"
)

// Names in the folder of `tributary run`.
const (
	clusterDir = "cluster" // has the folders of the broker and the server; --fresh deletes nothing else
	runServer  = "ps-1"
)

// runCluster is the cluster that the training scripts of `tributary run` connect to.
type runCluster struct {
	access  cli.Broker // how processes on this machine reach the cluster
	link    *cli.Link
	servers servers
	auth    authority.Authority // nil with a worker's credentials, which cannot read the store

	// The other fields are only set if `tributary run` has started the cluster.
	broker      ownBroker
	brokerPort  int
	serverPort  int
	ownClients  int               // connections of this process to the broker
	flags       string            // flags with which other commands reach the cluster, without secrets
	workerFlags string            // like flags, but for `tributary run` on other machines
	secretFile  string            // credentials file that other machines need, if created here
	finished    map[string]uint64 // step count, by name, of each job that had finished before this run
}

// guestName names the connections of a launcher that has joined the cluster of another.
const guestName = "joined launcher"

// join connects to an existing cluster before any script starts. A wrong address or token then gives one error, not a
// traceback per script.
func (r *runCluster) join(ctx context.Context, access cli.Broker, log *slog.Logger) (err error) {
	r.access = access
	if r.link, err = access.Connect(ctx, guestName, log); err != nil {
		return err
	}
	r.servers = serversAt(r.link)
	if !access.CredsFile().IsWorker() {
		r.auth, err = r.link.Authority(ctx)
	}
	return err
}

func (r *runCluster) close() (err error) {
	if r.link != nil {
		err = r.link.Close()
	}
	if r.broker != nil {
		err = errors.Join(err, r.broker.Close())
	}
	return err
}

// checkFolder returns an error if another program or command has its files in the run's folder.
func (c *Cmd) checkFolder() error {
	dir := c.Dir
	state := filepath.Join(dir, clusterDir)
	if rundir.Exists(filepath.Join(dir, rundir.JobFile)) && rundir.Exists(filepath.Join(dir, rundir.LogFile)) && !rundir.Exists(state) {
		return fmt.Errorf("%s holds a run of tributary up: choose another --dir", dir)
	}
	// An error from ReadDir is ignored, because it shows again when the run writes to the folder.
	lostStore := rundir.Exists(filepath.Join(state, runServer)) && rundir.Exists(filepath.Join(dir, rundir.LockFile))
	if entries, _ := os.ReadDir(state); len(entries) > 0 && !rundir.Exists(filepath.Join(state, "broker")) && !lostStore && !machines.HasUsed(dir) {
		return fmt.Errorf("%s was not created by tributary run: choose another --dir", state)
	}
	if rundir.Exists(state) {
		return nil
	}
	return c.CheckOutputs("--dir", nil, rundir.LauncherOutputs(dir)...)
}

// takeFolder creates and locks the run's folder, unpacks the backup that --from names, deletes the old jobs if --fresh
// is given, and opens the log.
func (l *launcher) takeFolder(ctx context.Context) (release func(), err error) {
	dir := l.cmd.Dir
	if err := l.cmd.checkFolder(); err != nil {
		return nil, err
	}
	if machines.HasUsed(dir) && !l.cmd.Fresh {
		return nil, fmt.Errorf("%s holds a run of several machines: resume it with their list, or with --machines localhost if they shared this folder", dir)
	}
	existed := rundir.Exists(dir)
	if _, err := rundir.MakeDir(dir, ""); err != nil {
		return nil, err
	}
	unlock, err := rundir.Lock(dir)
	if err != nil {
		return nil, fmt.Errorf("%w: wait for it, or choose another --dir", err)
	}
	private.Close(filepath.Join(dir, clusterDir))
	l.backup = l.backupFile()
	if err := l.backup.UnpackIfNewer(ctx, l.cmd.serverFolder()); err != nil {
		if err = errors.Join(err, unlock()); !existed {
			err = errors.Join(err, os.RemoveAll(dir))
		}
		return nil, err
	}
	l.cmd.adoptJobOf(l.backup)
	if l.again != "" {
		if err := l.moveAside(l.again); err != nil {
			return nil, errors.Join(err, unlock())
		}
	}
	if err := l.beginFresh(); err != nil {
		return nil, errors.Join(err, unlock())
	}
	log, closeLog, err := cli.LogFile(filepath.Join(dir, rundir.LogFile))
	if err != nil {
		return nil, errors.Join(err, unlock())
	}
	l.log = log
	return func() { _, _ = closeLog(), unlock() }, nil // The process exits next, so errors do not matter.
}

// startCluster starts a broker and a server in this process, and returns when the server accepts jobs.
func (l *launcher) startCluster(ctx context.Context) error {
	c, r := l.cmd, l.cluster
	r.access.Wait = c.Wait
	listen := cmp.Or(strings.Trim(c.Host, "[]"), "127.0.0.1")
	local, public := reachedAt(listen)
	b, err := l.startBroker(listen, local, public)
	if err != nil {
		return err
	}
	h := serve.Host{Broker: b, Log: l.log}
	if r.link, err = h.Connect(ctx, "tributary run"); err != nil {
		return err
	}
	r.servers = serversAt(r.link)
	l.offerSeed()
	if r.auth, err = r.link.Authority(ctx); err != nil {
		return err
	}
	if err := cmp.Or(l.finishFresh(ctx), c.folder().NoteCommand(c.Job)); err != nil {
		return err
	}
	if err := l.backup.Install(ctx, r.auth, c.serverFolder()); err != nil {
		return err
	}
	store := recovery.SoleStore{Store: r.auth, Folder: &localrun.Run{Dir: c.Dir}, Server: c.serverFolder(), Say: l.out.say}
	if err := store.Restore(ctx); err != nil {
		return err
	}
	at := serverAddress{listen: listen, public: public}
	if c.Host != "" {
		if r.serverPort, err = freePort(listen, strconv.Itoa(r.brokerPort+1)); err != nil {
			return err
		}
		at.port = r.serverPort
	}
	o := cluster.Options{Name: runServer, Dir: c.serverFolder(), OneMachine: c.Host == ""}
	err = l.startServer(ctx, h, o, at, new(atomic.Pointer[cluster.Node]))
	r.ownClients = r.broker.Clients()
	return err
}

// serverAddress says where a server listens for direct connections, and at which host other machines reach it.
type serverAddress struct {
	listen, public string
	port           int // 0 takes a free one
}

// startServer starts a server, stores it in node, and returns when it accepts jobs.
func (l *launcher) startServer(ctx context.Context, h serve.Host, o cluster.Options, at serverAddress, node *atomic.Pointer[cluster.Node]) error {
	if l.cmd.Nproc > 0 {
		o.TrainingMachines = max(1, l.cmd.trainers)
	}
	access := serverAccess{serverAddress: at, host: h, brokers: l.cluster.access, trust: l.cmd.Trust, log: l.log}
	l.parts.Run(o.Name, false, func(ctx context.Context) error { return l.system.serve(ctx, o, access, node.Store) })
	for n := node.Load(); n == nil || n.Ready() != nil; n = node.Load() {
		select {
		case x := <-l.parts.Failed:
			return x.Err
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(2 * time.Millisecond):
		}
	}
	return nil
}

// startBroker starts the broker and binds it to the host name or IP address in listen. This machine reaches the broker
// at the address local, and other machines at the address public (see [reachedAt]).
func (l *launcher) startBroker(listen, local, public string) (b *broker.Broker, err error) {
	c, r := l.cmd, l.cluster
	for range 3 { // Retry: another process may take the chosen port before the broker binds it.
		o := broker.Options{Host: listen, StoreDir: rundir.StoreOfRun(c.Dir), Logger: l.log}
		if o.Port, err = c.choosePort(listen); err != nil {
			return nil, err
		}
		r.brokerPort = o.Port
		if err := l.chooseAccess(&o, local, public); err != nil {
			return nil, err
		}
		if b, err = broker.Start(o); err == nil {
			r.broker = b
			return b, errors.Join(rundir.WritePort(c.Dir, r.access.NATS), rundir.WriteBrokers(c.Dir, r.access.NATS))
		} else if !errors.Is(err, broker.ErrPortInUse) || c.Port > 0 {
			break
		}
	}
	if errors.Is(err, broker.ErrPlaintext) {
		err = fmt.Errorf("%w; leave out --token (and TRIBUTARY_TOKEN), so that the run makes keys, or add --plaintext if you trust the network", err)
	}
	return nil, err
}

// reachedAt returns the addresses at which this machine and other machines reach a socket bound to the address listen.
func reachedAt(listen string) (local, public string) {
	if ip, err := netip.ParseAddr(listen); err != nil || !ip.IsUnspecified() {
		return listen, listen
	}
	interfaces, _ := net.Interfaces() // After an error, the function falls back to the loopback address.
	for _, i := range interfaces {
		addresses, _ := i.Addrs()
		for _, a := range addresses {
			if n, ok := a.(*net.IPNet); ok && i.Flags&net.FlagRunning != 0 && n.IP.IsGlobalUnicast() && n.IP.To4() != nil {
				return "127.0.0.1", n.IP.String()
			}
		}
	}
	return "127.0.0.1", "127.0.0.1"
}

// awaitClients waits up to a minute for other machines to disconnect, so that they can read the final parameters.
func (l *launcher) awaitClients(connected func() bool) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	defer time.AfterFunc(2*time.Second, func() { l.out.say("waiting up to a minute for the processes of other machines to end") }).Stop()
	for connected() && admin.Sleep(ctx, 50*time.Millisecond) {
	}
}
