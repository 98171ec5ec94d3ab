package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"

	"tributary/cluster/authority"
	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/bridge/federation"
	"tributary/cmd/internal/bridge/training"
	"tributary/internal/base/wake"
)

// WorkerAttach is the command `worker attach`. A process that computes gradients in another language starts it as a
// child, and passes it a socket and a file of shared memory.
type WorkerAttach struct {
	Socket int `help:"File descriptor of the socket to the parent." required:"" placeholder:"FD"`
	Memory int `help:"File descriptor of the memory shared with the parent." required:"" placeholder:"FD"`

	StepTimeout *time.Duration `help:"Replaces timeouts.step of the parent's job; 0s means never." placeholder:"TIME"`
	Replicas    int            `help:"Replicas of a new job for which the parent sets none." placeholder:"1|2"`

	Simulate bool `help:"Connect to no broker; the parent only simulates." env:"-"`
	Direct
	Broker
	Log
}

// Run serves the parent's requests until the parent exits.
func (c *WorkerAttach) Run(ctx context.Context) error {
	if d := c.StepTimeout; d != nil && *d != 0 && *d < time.Second {
		return fmt.Errorf("TRIBUTARY_STEP_TIMEOUT=%v: want 1s or more, or 0s for never", *d)
	}
	if c.Replicas < 0 || c.Replicas > 2 {
		return fmt.Errorf("TRIBUTARY_REPLICAS=%d: want 1 or 2", c.Replicas)
	}
	// Batch schedulers signal all processes of a task. A parent that catches the signal still needs this process to
	// complete its step and to save, and this process ends with its parent anyway.
	signal.Ignore(os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	f := os.NewFile(uintptr(c.Socket), "socket")
	conn, err := net.FileConn(f)
	if err != nil {
		return fmt.Errorf("--socket %d: %w", c.Socket, err)
	}
	f.Close() // conn has its own copy of the descriptor.
	context.AfterFunc(ctx, func() { conn.Close() })
	go watchParent(ctx, cancel)
	log := c.New()
	parent := attach.NewConn(conn, os.NewFile(uintptr(c.Memory), "memory"), log)
	if c.Simulate {
		return training.Serve(ctx, parent, training.Options{Offline: true, Logger: log, Extension: federation.Operations})
	}
	o, link, err := c.connect(ctx, training.MachinesOfLauncher(), log)
	if err != nil {
		return err
	}
	o.OneServer = os.Getenv("TRIBUTARY_RUN") == "own"
	o.StepTimeout = c.StepTimeout
	o.Replicas = c.Replicas
	o.Memory = Memory()
	o.Journal = attach.Journal(os.Getenv("TRIBUTARY_RUN_JOURNAL"))
	o.Sharing = c.sharing()
	return errors.Join(training.Serve(ctx, parent, o), link.Close())
}

// connect connects to the cluster, and returns the options that do not depend on the parent.
func (c *WorkerAttach) connect(ctx context.Context, machines training.Machines, log *slog.Logger) (training.Options, *Link, error) {
	broker := c.Broker
	broker.NATS = machines.CurrentBrokers(c.NATS)
	link, err := c.Direct.Connect(ctx, broker, DefaultName("attached"), log)
	if err != nil {
		return training.Options{}, nil, err
	}
	return training.Options{Data: link.Data, Control: link.Control, Patience: c.Wait, Logger: log, WorkerFile: c.workerFile(),
		Machines: machines, Extension: federation.Operations,
		Authority: func(ctx context.Context) (authority.Authority, error) { return link.Authority(ctx) }}, link, nil
}

// workerFile returns the worker's name and permission checks if --creds holds a worker's credentials, and else nil.
func (c *WorkerAttach) workerFile() *training.WorkerFile {
	file := c.CredsFile()
	if !file.IsWorker() {
		return nil
	}
	return &training.WorkerFile{Name: file.WorkerName(), Check: file.CheckWorker, Refuse: file.CheckAdministrator}
}

// watchParent calls cancel when the parent process has died. Waiting for the socket to close would be unreliable,
// because processes that the parent has forked keep the socket open.
func watchParent(ctx context.Context, cancel context.CancelFunc) {
	parent := os.Getppid()
	for os.Getppid() == parent {
		select {
		case <-wake.After(wake.Grid):
		case <-ctx.Done():
			return
		}
	}
	cancel()
}
