package machines

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"tributary/cluster/admin"
	"tributary/internal/base/wake"
)

// Peers connects a launcher's [agreement] to the network and the clock.
type Peers struct {
	network   Network
	machine   Machine
	began     time.Time
	say       func(string, ...any)
	listeners []net.Listener
	tls       atomic.Pointer[tls.Config]     // nil until the machine has the keys
	files     atomic.Pointer[func(net.Conn)] // see [Peers.ServeFiles]
	wake      chan struct{}                  // asks for a tick
	life      context.Context
	end       context.CancelFunc
	running   sync.WaitGroup

	mu        sync.Mutex // guards the following fields
	agreement *agreement
	outboxes  map[*link]chan message
	changed   chan struct{} // is closed and replaced when the status may have changed
}

// Listen takes the machine's ports. The exchange begins with [Peers.Connect].
func Listen(network Network, cfg Config, state State, say func(string, ...any)) (*Peers, error) {
	p := &Peers{network: network, machine: cfg.Machine, began: time.Now(), say: say, listeners: make([]net.Listener, LauncherPort+1),
		wake: make(chan struct{}, 1), outboxes: map[*link]chan message{}, changed: make(chan struct{})}
	state.Started = p.began.UnixNano()
	p.agreement = newAgreement(cfg, state)
	p.life, p.end = context.WithCancel(context.Background())
	if err := p.takePorts(LauncherPort + 1); err != nil {
		p.end()
		return nil, err
	}
	return p, nil
}

// takePorts listens on the machine's first ports.
func (p *Peers) takePorts(count int) error {
	listeners, err := p.machine.listen(p.network, count)
	for port, l := range listeners {
		p.listeners[port] = l
		p.running.Go(func() { p.accept(l, port) })
	}
	return err
}

// ReleasePorts frees some of the machine's ports, such as [ServerPort]. A machine without a broker keeps the broker's
// ports, because a new launcher may check them before it has learned the number of brokers.
func (p *Peers) ReleasePorts(ports ...int) {
	for _, port := range ports {
		p.listeners[port].Close() // It fails only if the listener is closed already.
	}
}

// Connect begins the exchange. Both ends of each connection must have the certificate in config.
func (p *Peers) Connect(config *tls.Config) {
	p.call(func(a *agreement, now time.Duration) { a.phaseWaits = newPhaseWaits(now) })
	p.tls.Store(config)
	p.running.Go(p.keepTicking)
}

// Close ends the exchange. The others then see this machine as absent.
func (p *Peers) Close() {
	p.end()
	closeAll(p.listeners)
	p.running.Wait()
}

// Tell changes this launcher's state.
func (p *Peers) Tell(e Event) { p.change(func(a *agreement) { a.update(e.Apply) }) }

// Finish says that this launcher needs the others no more. failed is true if it will exit with an error.
func (p *Peers) Finish(end End, failed bool) { p.change(func(a *agreement) { a.finish(end, failed) }) }

// MeetAgain returns to the handshake, after the broker and the server have ended.
func (p *Peers) MeetAgain(holds Holding) error {
	if err := p.retakePorts(); err != nil {
		return err
	}
	p.change(func(a *agreement) { a.meetAgain(holds) })
	return nil
}

// Depart makes the others count this launcher as absent, after the broker and the server have ended. It still hears them,
// and serves its files.
func (p *Peers) Depart() {
	_ = p.retakePorts() // New launchers then find a port closed, and try again.
	p.change((*agreement).depart)
}

func (p *Peers) retakePorts() error {
	p.ReleasePorts(BrokerPort, ServerPort, RoutePort)
	return p.takePorts(LauncherPort)
}

// Watch returns the status, and a channel that is closed when it has changed, or after a second.
func (p *Peers) Watch() (Status, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.agreement.status, p.changed
}

// Status returns what the launcher knows about the run.
func (p *Peers) Status() Status {
	status, _ := p.Watch()
	return status
}

// View returns the latest state of each machine that a relay hears.
func (p *Peers) View() View { return p.Status().View }

// State returns this launcher's state.
func (p *Peers) State() State { return p.View()[p.machine.Place] }

// call passes an event to the agreement.
func (p *Peers) call(event func(a *agreement, now time.Duration)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	event(p.agreement, time.Since(p.began))
}

// change passes on an event of the launcher, which sees its effect on the status at once.
func (p *Peers) change(event func(*agreement)) {
	p.call(func(a *agreement, now time.Duration) {
		event(a)
		a.decide(now)
		p.notifyLocked()
	})
	p.tickSoon()
}

func (p *Peers) notifyLocked() {
	close(p.changed)
	p.changed = make(chan struct{})
}

func (p *Peers) tickSoon() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// keepTicking ticks the agreement until the exchange ends.
func (p *Peers) keepTicking() {
	ticker := time.NewTimer(wake.Next(tickEvery))
	defer ticker.Stop()
	batch := time.Duration(len(p.machine.List)) * time.Millisecond / 2 // One message carries the changes of that time.
	for ticks, notify := 0, true; p.life.Err() == nil; {
		for _, line := range p.tick(notify) {
			p.say("%s", line)
		}
		select {
		case <-p.wake:
			notify = true
			admin.Sleep(p.life, batch)
		case <-ticker.C:
			ticker.Reset(wake.Next(tickEvery))
			ticks++
			notify = ticks%int(time.Second/tickEvery) == 0
		case <-p.life.Done():
		}
	}
}

// tick takes the agreement's actions, and returns the lines that it wants printed.
func (p *Peers) tick(notify bool) (lines []string) {
	p.call(func(a *agreement, now time.Duration) {
		duty := a.status.Duty
		for _, act := range a.tick(now) {
			p.doLocked(act, now)
		}
		if notify || duty != a.status.Duty {
			p.notifyLocked()
		}
		lines = a.disputes.takeLines()
	})
	return lines
}

// backlog is the number of messages that may wait for a connection. A new connection begins with all states.
const backlog = 256

func (p *Peers) doLocked(act action, now time.Duration) {
	switch {
	case act.send != nil:
		select {
		case p.outboxes[act.link] <- *act.send:
		default:
			p.agreement.disconnect(act.link, errors.New("the connection is too slow"), now)
		}
	case act.close:
		close(p.outboxes[act.link])
		delete(p.outboxes, act.link)
	default:
		c := p.newConnectionLocked(act.link)
		p.running.Go(func() { c.dial(act.dial, act.probes) })
	}
}

func (p *Peers) newConnectionLocked(l *link) connection {
	p.outboxes[l] = make(chan message, backlog)
	return connection{peers: p, link: l, outbox: p.outboxes[l]}
}

// accept serves one of the machine's ports until it is closed. All but the launcher's port only show that they are open.
func (p *Peers) accept(l net.Listener, port int) {
	for {
		conn, err := l.Accept()
		switch config := p.tls.Load(); {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			admin.Sleep(p.life, tickEvery)
		case port != LauncherPort || config == nil:
			conn.Close()
		default:
			p.running.Go(func() { p.answer(tls.Server(conn, withFiles(config))) })
		}
	}
}
