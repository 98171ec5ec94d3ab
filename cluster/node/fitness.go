package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"tributary/cluster/host"
	"tributary/cluster/internal/ctl"
	"tributary/comm"
	"tributary/comm/direct"
	"tributary/comm/wire"
)

// While a job is active or the server is unfit, the server tries its disk and its link to the broker. Small trials tell
// a hang from slowness, which the duration of a large checkpoint would not. Durations are counted in ticks, so that a
// pause of this process does not make it unfit.
const (
	fitnessTick    = 250 * time.Millisecond
	diskTrialEvery = 4 * time.Second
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
func (n *Node) watchFitness(ctx context.Context) error {
	link := newLinkTrial(n.opts.Name, n.opts.Data)
	for route, conn := range map[*trialRoute]comm.Conn{&link.large: link.conn, &link.marker: n.opts.Control} {
		sub, err := conn.Subscribe(route.subject, route.receive)
		if err != nil {
			return fmt.Errorf("trial messages: %w", err)
		}
		defer sub.Unsubscribe()
	}
	disk := diskTrial{dir: n.opts.Dir}
	var fitness host.Fitness
	for now := time.Duration(0); ctl.Sleep(ctx, untilNext(fitnessTick)); {
		if !n.outbox.active() && n.unfit() == "" && !disk.running.Load() {
			ctl.Sleep(ctx, untilNext(idleBeatEvery))
			continue
		}
		now += fitnessTick
		n.setUnfit(fitness.Observe(disk.tick(now), link.tick(now)))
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

// diskTrial repeatedly writes and syncs a small file in the server's folder.
type diskTrial struct {
	attempt
	dir    string
	began  time.Duration
	passed atomic.Uint64
}

func (d *diskTrial) tick(now time.Duration) host.Trial {
	if now%diskTrialEvery == 0 && d.start(d.write) {
		d.began = now
	}
	t := host.Trial{Passed: d.passed.Load()}
	if d.running.Load() {
		t.Stuck = now - d.began
	}
	return t
}

// write makes one attempt. An error does not make the server unfit: the shards report a full or missing disk.
func (d *diskTrial) write() {
	f, err := os.CreateTemp(d.dir, ".trial-*")
	if err != nil {
		return
	}
	if os.Remove(f.Name()) != nil { // Windows cannot remove an open file.
		defer os.Remove(f.Name())
	}
	_, err = f.WriteString("trial\n")
	if errors.Join(err, f.Sync(), f.Close()) == nil {
		d.passed.Add(1)
	}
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
