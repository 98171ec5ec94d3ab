package training

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/base/shm"
	"tributary/job"
	"tributary/job/plan"
)

// With `tributary run -n N --machines M` and N above 1, the scripts of a machine share one worker. The parameters
// arrive once, in memory that all scripts map, and the mean of the machine's bundle leaves once. The result is bitwise
// identical to that of separate workers. A new job has M workers, and its first step waits for each machine's
// processes, for at most timeouts.start. The worker is named after the host, and a script's worker= names its entry
// under "processes" in `tributary status --json`.
//
// If a script dies or times out, the machine's other scripts compute its ranks from the same step on, and the servers
// notice nothing. It gets them back after its restart. The worker leaves with the last script.
//
// The machine holds each version of the parameters once, and a gradient buffer for each rank. Only the process that
// creates a job copies its initial values to host memory, and the final model overwrites each process's gradient. A
// chunk leaves when all local ranks have finished it. Equal reads that scripts make at the same time are sent once.

// HostOptions configure [StartHost].
type HostOptions struct {
	// Connect connects to the cluster that a [Sharing.Access] names. It returns the options that all scripts of that
	// cluster have in common, and the connections, which the host closes.
	Connect func(ctx context.Context, access string) (Options, io.Closer, error)
	// Name returns a new name for a worker.
	Name func() string
	// Say prints a line that concerns the whole machine.
	Say func(format string, args ...any)
}

// Host serves the scripts of one launcher inside of the launcher's process, so that they share one worker for each job.
type Host struct {
	opts     HostOptions
	listener *net.UnixListener
	cancel   context.CancelFunc
	running  sync.WaitGroup

	mu       sync.Mutex
	clusters map[string]*hostedCluster // by access; guarded by mu
}

// hostedCluster is a host's connection to one cluster.
type hostedCluster struct {
	opts Options
	link io.Closer
	jobs sync.Map // a *machineWorker for each submission and length of a job
}

// maxSocketFolder is the longest folder that leaves room for the socket's name, since its path has about 100 bytes.
const maxSocketFolder = 60

// StartHost listens on a Unix socket in a new folder that only this user can enter.
func StartHost(o HostOptions) (*Host, error) {
	parent, err := filepath.Abs(os.TempDir())
	if err != nil || len(parent) > maxSocketFolder {
		parent = "/tmp"
	}
	dir, err := os.MkdirTemp(parent, "tributary-worker-")
	if err != nil {
		return nil, err
	}
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(dir, "socket")})
	if err != nil {
		return nil, errors.Join(err, os.Remove(dir))
	}
	ctx, cancel := context.WithCancel(context.Background())
	h := &Host{opts: o, listener: listener, cancel: cancel, clusters: map[string]*hostedCluster{}}
	h.running.Go(func() { h.accept(ctx) })
	return h, nil
}

// Address returns the value of [HostVariable].
func (h *Host) Address() string { return h.listener.Addr().String() }

// Close ends the service of all scripts, and waits until their workers have left.
func (h *Host) Close() error {
	h.cancel()
	errs := []error{h.listener.Close(), os.RemoveAll(filepath.Dir(h.Address()))}
	h.running.Wait()
	for _, c := range h.clusters {
		errs = append(errs, c.link.Close())
	}
	return errors.Join(errs...)
}

func (h *Host) accept(ctx context.Context) {
	for ctx.Err() == nil {
		child, err := h.listener.AcceptUnix()
		if err != nil {
			admin.Sleep(ctx, 100*time.Millisecond) // Descriptors may be short for a moment.
			continue
		}
		h.running.Go(func() {
			defer child.Close()
			defer context.AfterFunc(ctx, func() { child.Close() })()
			var last hostNotice
			if err := h.serve(ctx, child); err != nil {
				last.Refusal = err.Error()
			}
			_ = json.NewEncoder(child).Encode(last) // The child may have ended.
		})
	}
}

// serve takes a script over from its child, and answers its requests until either of them ends.
func (h *Host) serve(ctx context.Context, child *net.UnixConn) error {
	socket, err := receiveConn(child)
	if err != nil {
		return err
	}
	defer socket.Close()
	memory, err := shm.ReceiveFile(child)
	if err != nil {
		return err
	}
	defer memory.Close()
	var given handover
	if err := json.NewDecoder(child).Decode(&given); err != nil {
		return err
	}
	s, err := h.newSession(ctx, &given, socket, memory)
	if err != nil {
		return err
	}
	if err := json.NewEncoder(child).Encode(hostNotice{}); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { socket.Close() })
	h.running.Go(func() {
		_, _ = io.Copy(io.Discard, child) // The child watches the script's process, and ends with it.
		cancel()
	})
	return s.serve(ctx, append(given.Open, '\n'))
}

func receiveConn(from *net.UnixConn) (net.Conn, error) {
	f, err := shm.ReceiveFile(from)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return net.FileConn(f)
}

// newSession returns a session that continues where the script's child has stopped.
func (h *Host) newSession(ctx context.Context, given *handover, socket net.Conn, memory *os.File) (*Session, error) {
	if given.Protocol != attach.Protocol {
		return nil, errors.New("tributary run needs the program worker of its own release, and TRIBUTARY_WORKER names another")
	}
	rec, err := job.DecodeRecord(given.Record)
	if err != nil {
		return nil, err
	}
	c, err := h.connect(ctx, given.Sharing.Access)
	if err != nil {
		return nil, err
	}
	o := c.opts
	o.Sharing = given.Sharing
	o.Journal, o.StepTimeout = given.Journal, given.StepTimeout
	s := NewSession(attach.NewConn(socket, memory, o.Logger), o)
	worker, _ := c.jobs.LoadOrStore(fmt.Sprint(rec.Name, " ", rec.SubmissionID(), rec.Spec.Steps), &machineWorker{host: &h.opts})
	s.hostedScript = &hostedScript{handover: given, machine: worker.(*machineWorker)}
	s.record = rec
	s.membership.foundEnded = given.FoundEnded
	if given.Warning != nil {
		s.Conn.Warn(*given.Warning)
	}
	s.pipe, err = plan.Compile(rec)
	return s, err
}

// connect returns the connection to a cluster, which it makes for the first script that needs it.
func (h *Host) connect(ctx context.Context, access string) (*hostedCluster, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.clusters[access] == nil {
		o, link, err := h.opts.Connect(ctx, access)
		if err != nil {
			return nil, err
		}
		h.clusters[access] = &hostedCluster{opts: o, link: link}
	}
	return h.clusters[access], nil
}
