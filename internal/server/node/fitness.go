package node

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"tributary/comm"
	"tributary/comm/direct"
	"tributary/comm/wire"
	"tributary/internal/base/wake"
	"tributary/internal/server/ctl"
	"tributary/internal/server/host"
)

// A server always tries its disk, so that no new job is placed on a disk that failed while the cluster was idle. It tries
// its link to the broker while a job is active or the server is unfit. Small trials tell a hang from slowness, which the
// duration of a large checkpoint would not. Durations are counted in ticks, so that a pause of this process does not
// make it unfit.
const (
	fitnessTick    = 250 * time.Millisecond
	diskTrialEvery = 4 * time.Second
	trialBytes     = 512
	markerEvery    = time.Second
	largeEvery     = 2 * markerEvery
	largeBytes     = 9500 // more than a jumbo frame holds
)

// unfit returns why the node is unfit, or "" if it is fit.
func (n *Node) unfit() string {
	why, _ := n.whyUnfit.Load().(string)
	return why
}

// watchFitness runs the trials until ctx is done.
// It does not wait for the goroutine of a trial, which may hang.
func (n *Node) watchFitness(ctx context.Context) error {
	link := newLinkTrial(n.opts.Name, n.opts.Data)
	for route, conn := range map[*trialRoute]comm.Conn{&link.large: link.conn, &link.marker: n.opts.Control} {
		sub, err := conn.Subscribe(route.subject, route.receive)
		if err != nil {
			return fmt.Errorf("trial messages: %w", err)
		}
		defer sub.Unsubscribe()
	}
	disk := diskTrial{try: n.tryDisk}
	var fitness host.Fitness
	for now := time.Duration(0); ctl.Sleep(ctx, wake.Next(fitnessTick)); {
		now += fitnessTick
		writes, err := disk.tick(now)
		fitness.SetDiskError(err)
		var messages host.Trial
		if n.outbox.active() || n.unfit() != "" {
			messages = link.tick(now)
		}
		n.setUnfit(fitness.Observe(writes, messages))
	}
	return nil
}

// setUnfit records why the node is unfit, and announces a change in the log and in the node's lease.
func (n *Node) setUnfit(why string) {
	if why == n.unfit() {
		return
	}
	n.whyUnfit.Store(why)
	signal(n.retell)
	if why == "" {
		n.opts.Logger.Info("this server is fit again")
	} else {
		n.opts.Logger.Error("this server is unfit, and takes no shards until that is repaired", "why", why)
	}
}

// attempt runs one call at a time in the background. Nothing waits for the call, because it may never return.
type attempt struct{ running atomic.Bool }

// start runs f unless the previous call is still running, and reports whether it did.
func (a *attempt) start(f func()) bool {
	if a.running.Swap(true) {
		return false
	}
	go func() {
		defer a.running.Store(false)
		f()
	}()
	return true
}

// diskTrial repeatedly tries the server's disk. It counts the time since an attempt last passed, so that errors count
// like a hang.
type diskTrial struct {
	attempt
	try     func() error
	passed  atomic.Uint64
	failure atomic.Pointer[error] // of the latest attempt that has returned; nil if it passed

	seen   uint64        // the value of passed at the last tick
	seenAt time.Duration // when that value changed
}

// tick starts an attempt if one is due. It returns the state of the trial, and the error of the latest attempt.
func (d *diskTrial) tick(now time.Duration) (t host.Trial, err error) {
	if passed := d.passed.Load(); passed != d.seen {
		d.seen = passed
		d.seenAt = now
	}
	if failure := d.failure.Load(); failure != nil {
		err = *failure
	}
	if now%diskTrialEvery == 0 {
		d.start(d.run)
	}
	return host.Trial{Passed: d.seen, Stuck: now - d.seenAt}, err
}

func (d *diskTrial) run() {
	if err := d.try(); err != nil {
		d.failure.Store(&err)
		return
	}
	d.passed.Add(1)
	d.failure.Store(nil)
}

// tryDisk writes a small file in the server's folder, and checks that the checkpoint files which have failed would now
// be written.
func (n *Node) tryDisk() error {
	if err := tryFile(n.opts.Dir, func(file *os.File) error { return fillWithZeros(file, trialBytes) }); err != nil {
		return systemError(err)
	}
	for _, r := range n.runs() {
		if err := r.unwritten.retry(r.dir); err != nil {
			return fmt.Errorf("%w (a checkpoint of job %q)", systemError(err), r.rec.Name)
		}
	}
	return nil
}

// tryFile creates a temporary file in dir, calls write, and syncs the file.
func tryFile(dir string, write func(*os.File) error) error {
	f, err := os.CreateTemp(dir, ".trial-*")
	if err != nil {
		return err
	}
	if os.Remove(f.Name()) != nil { // Windows cannot remove an open file.
		defer os.Remove(f.Name())
	}
	return cmp.Or(write(f), f.Sync(), f.Close())
}

// systemError returns the operating system's part of err. The rest names a temporary file, and would make each attempt
// announce a new reason.
func systemError(err error) error {
	if errno, is := errors.AsType[syscall.Errno](err); is {
		return errno
	}
	if _, cause, found := strings.Cut(err.Error(), "file resize error: "); found { // bbolt keeps only the text.
		return errors.New(strings.TrimSpace(cause[strings.LastIndex(cause, ":")+1:]))
	}
	return err
}

// linkTrial repeatedly sends a large message over the data connection to the broker and back. If the way to the broker
// hangs, the connection reports that. To test the way back, small markers follow the message, and return over the
// control connection: they show that the broker has bytes for the data connection.
type linkTrial struct {
	attempt
	conn          comm.Conn
	node          string
	payload       []byte
	large, marker trialRoute

	markers, received uint64        // the counters when the last marker was due
	deaf              time.Duration // for how long markers have arrived, and nothing on the data connection
}

// trialRoute counts the messages that arrive on a subject.
type trialRoute struct {
	subject string
	arrived atomic.Uint64
}

func (r *trialRoute) receive(_ string, m *wire.Message) {
	r.arrived.Add(1)
	m.Release()
}

func newLinkTrial(node string, data comm.Conn) *linkTrial {
	if both, ok := data.(*direct.ServerConn); ok {
		data = both.Conn // Otherwise the message would not leave this process.
	}
	l := &linkTrial{conn: data, node: node, payload: make([]byte, largeBytes)}
	l.large.subject, l.marker.subject = ctl.Subject(node)+".trial", ctl.Subject(node)+".trial-marker"
	rand.Read(l.payload) // A tunnel cannot compress these bytes.
	return l
}

func (l *linkTrial) tick(now time.Duration) host.Trial {
	passed := l.large.arrived.Load()
	if now%markerEvery == 0 {
		markers, received := l.marker.arrived.Load(), passed+comm.Received(l.conn)
		if received != l.received {
			l.deaf = 0
		} else if markers != l.markers {
			l.deaf += markerEvery
		}
		l.markers, l.received = markers, received
		l.start(func() { l.send(now%largeEvery == 0) })
	}
	return host.Trial{Stuck: max(comm.Stalled(l.conn), l.deaf), Passed: passed}
}

// send sends a marker, after the large message if large is true.
func (l *linkTrial) send(large bool) {
	h := wire.Header{Kind: wire.Serving, Job: "ctl", Worker: l.node}
	if large && l.conn.Publish(l.large.subject, &h, l.payload) != nil {
		return
	}
	_ = l.conn.Publish(l.marker.subject, &h, nil) // A missing marker proves nothing.
}
