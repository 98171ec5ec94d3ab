package comm

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/comm/credentials"
	"tributary/internal/base/dialer"
)

// The connection moves away from a silent broker after probeAfter + greetingGrace, plus at most one watchEvery.
const (
	watchEvery    = 250 * time.Millisecond
	pingAfter     = 750 * time.Millisecond // measured from the last byte received
	probeAfter    = 1500 * time.Millisecond
	greetingGrace = 1500 * time.Millisecond // for the current broker, after another one has greeted
	probeTimeout  = 3 * time.Second
	// maxSlack limits how long pings and probes spare the only broker after it has answered late.
	maxSlack = 4 * time.Second
)

// watchdog moves a connection away from a broker that keeps it open and sends nothing, as after a power failure.
//
// An unanswered ping proves nothing, because on a slow link it waits behind megabytes. So the watchdog opens new
// connections to all brokers, and leaves the current one only if it sends no greeting although another one does.
// A slow link delays all greetings alike.
type watchdog struct {
	nc      *nats.Conn
	dialer  *redialer
	log     *slog.Logger
	pinging atomic.Bool
	pongs   atomic.Uint64            // the number of answered pings
	delay   atomic.Int64             // how long the last ping took
	known   atomic.Pointer[[]string] // URLs of all brokers, cached because nats.go blocks during a stalled write

	greetings atomic.Uint64 // the number of probes that the current broker has answered
}

// run pings a quiet broker and probes it if it stays quiet, until closed is closed.
func (w *watchdog) run(closed <-chan struct{}) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() { <-closed; cancel() }()
	go w.closeDeadSockets(ctx)
	var watched *socket
	var received uint64
	for heard := time.Now(); sleep(ctx, watchEvery); {
		s := w.dialer.current.Load()
		if s == nil {
			continue
		}
		if n := s.received.Load(); s != watched || n != received || n == 0 {
			if s != watched {
				w.ping() // a new broker may know others
			}
			watched, received, heard = s, n, time.Now()
			continue
		}
		quiet := time.Since(heard)
		// During a stall, only timely probes tell a broken link from a silent broker.
		if w.alone(s) && time.Duration(w.dialer.stalled.Load()) < probeAfter {
			quiet -= min(20*time.Duration(w.delay.Load()), maxSlack)
		}
		pingAt := pingAfter
		if !w.alone(s) {
			pingAt = reachEvery // The selector's question is due before that, and serves as a ping.
		}
		if quiet >= pingAt-watchEvery/2 {
			w.ping()
		}
		if w.dialer.silent() && w.alone(s) {
			continue // another probe could change nothing
		}
		if quiet >= probeAfter-watchEvery/2 && w.check(ctx, s, received) {
			heard = time.Now()
		}
	}
}

// alone reports whether the broker of s is the only one that the connection can reach.
func (w *watchdog) alone(s *socket) bool {
	return w.dialer.find == nil && len(*w.known.Load()) == 1 && !s.hasOthers.Load()
}

func (w *watchdog) noteBrokers() {
	urls := w.nc.Servers()
	w.known.Store(&urls)
}

// ping sends a ping in the background to make the broker reply, unless one is already outstanding.
func (w *watchdog) ping() {
	if w.pinging.Swap(true) {
		return
	}
	go func() { // ends with the answer, the connection or the timeout
		defer w.pinging.Store(false)
		w.noteBrokers()
		began := time.Now()
		if w.nc.FlushTimeout(time.Hour) == nil { // closeDeadSockets decides when to give up
			w.pongs.Add(1)
		}
		w.delay.Store(int64(time.Since(began)))
	}()
}

// check probes the broker of socket s, whose byte count has stayed at received, and reports whether the broker answers. If
// it does not, check marks s as silent, and closes s if another broker answers.
func (w *watchdog) check(ctx context.Context, s *socket, received uint64) bool {
	ctx, cancel := context.WithCancel(ctx)
	var probes sync.WaitGroup
	defer probes.Wait()
	defer cancel()
	began := time.Now()
	own, other := make(chan struct{}), make(chan struct{}, 1)
	probes.Go(func() {
		if w.greets(ctx, s.RemoteAddr().String()) {
			close(own)
		}
	})
	probes.Go(func() {
		others := w.dialer.addresses(ctx, *w.known.Load())
		s.hasOthers.Store(len(others) != 1 || others[0] != s.address)
		for _, address := range others {
			probes.Go(func() {
				if address != s.address && w.greets(ctx, address) {
					select {
					case other <- struct{}{}:
					default:
					}
				}
			})
		}
	})
	// Ticks are counted instead of time, so that a pause of this process does not count against the broker.
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	alternative := false
	for left := probeTimeout; left > 0; {
		select {
		case <-own:
			w.greetings.Add(1)
			s.silentAt.Store(0)
			return true
		case <-other:
			if !alternative {
				alternative, left = true, max(greetingGrace, 3*time.Since(began))
			}
		case <-tick.C:
			left -= watchEvery
		case <-ctx.Done():
			return true
		}
		if s.received.Load() != received || w.dialer.current.Load() != s {
			return true
		}
	}
	if s.silentAt.Swap(received) != received || alternative {
		w.log.Warn("the broker is silent", "addr", s.address, "another answers", alternative)
	}
	if alternative {
		w.dialer.leave(s)
	}
	return false
}

// greets reports whether the broker at an address sends its greeting on a new connection before ctx ends.
func (w *watchdog) greets(ctx context.Context, address string) bool {
	conn, err := dialer.Dialer{}.Dial(ctx, address)
	if err != nil {
		return false
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if known := *w.known.Load(); len(known) > 0 && credentials.IsWebSocket(known[0]) {
		// A WebSocket port does not greet. It answers this request with an error, also if it expects TLS.
		conn.Write([]byte("GET / HTTP/1.0\r\n\r\n")) // after an error the read fails, too
	}
	n, _ := conn.Read(make([]byte, 4<<10))
	return n > 0
}
