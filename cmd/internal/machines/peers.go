package machines

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Silence is the time without a message after which a launcher counts as absent.
const Silence = 8 * time.Second

// Peers exchanges states with the other launchers. It needs no broker, so it works before the brokers have a majority
// and after they have lost it. Each launcher reports to the machines with brokers, whose [relay] answers with all states.
type Peers struct {
	machine   Machine
	own       hello // without the fields that change
	began     time.Time
	say       func(string, ...any)
	listeners []net.Listener
	tls       atomic.Pointer[tls.Config] // nil until the machine has the keys
	relay     relay
	life      context.Context
	end       context.CancelFunc
	running   sync.WaitGroup
	said      sync.Map // the differences that have been printed

	mu       sync.Mutex // guards the following fields
	state    State
	contacts []contact // by the place of the relay
	refusal  error
}

// contact is the result of the latest exchange with one relay.
type contact struct {
	view View  // nil without a connection
	err  error // why there is no connection
}

// Listen takes the machine's ports. The exchange begins with [Peers.Connect].
func Listen(m Machine, release, job string, state State, say func(string, ...any)) (*Peers, error) {
	listeners, err := m.listen()
	if err != nil {
		return nil, err
	}
	p := &Peers{machine: m, own: hello{Release: release, List: m.List, Name: m.Name(), Job: job}, began: time.Now(), say: say,
		listeners: listeners, state: state, contacts: make([]contact, m.List.Brokers())}
	p.state.Started = p.began.UnixNano()
	p.state.Phase = Meeting
	p.relay.view = make(View, len(m.List))
	p.life, p.end = context.WithCancel(context.Background())
	for port, l := range listeners {
		p.running.Go(func() { p.accept(l, port) })
	}
	return p, nil
}

// Connect begins the exchange. Both ends of each connection must have the certificate in config.
func (p *Peers) Connect(config *tls.Config) {
	p.tls.Store(config)
	for place := range p.machine.List.Brokers() {
		p.running.Go(func() { p.keepReporting(place) })
	}
}

// ReleasePorts frees the ports of the broker and the server.
func (p *Peers) ReleasePorts() { closeAll(p.listeners[:LauncherPort]) }

// Close ends the exchange. The others then see this machine as absent.
func (p *Peers) Close() {
	p.end()
	closeAll(p.listeners)
	p.running.Wait()
}

// Update changes this launcher's state.
func (p *Peers) Update(change func(*State)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change(&p.state)
	p.state.Changes++
}

// Enter changes this launcher's phase.
func (p *Peers) Enter(phase Phase) { p.Update(func(s *State) { s.Phase = phase }) }

// State returns this launcher's state.
func (p *Peers) State() State {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state
}

// View returns the latest state of each machine that a relay hears.
func (p *Peers) View() View {
	p.mu.Lock()
	defer p.mu.Unlock()
	view := make(View, len(p.machine.List))
	for _, c := range p.contacts {
		for place, s := range c.view {
			if s.newerThan(view[place]) {
				view[place] = s
			}
		}
	}
	view[p.machine.Place] = p.state
	return view
}

// Unreached returns why there is no connection to the broker's machine at a place, or nil.
func (p *Peers) Unreached(place int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.contacts[place].err
}

// Refusal returns an error if this launcher differs from one that came earlier, and must end.
func (p *Peers) Refusal() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.refusal
}

// Interval returns the time between two reports. A change reaches all machines within two intervals.
func (p *Peers) Interval() time.Duration {
	return 150*time.Millisecond + time.Duration(len(p.machine.List))*time.Millisecond
}

// channel carries JSON messages between two launchers.
type channel struct {
	conn net.Conn
	in   *json.Decoder
}

// exchange sends one message, and reads the next one from the other launcher.
func (c channel) exchange(send, receive any) error {
	if err := c.conn.SetDeadline(time.Now().Add(Silence)); err != nil {
		return err
	}
	if err := json.NewEncoder(c.conn).Encode(send); err != nil {
		return err
	}
	return c.in.Decode(receive)
}

// greet compares this launcher with the one at the other end of conn, and returns that one's place.
func (p *Peers) greet(conn net.Conn) (c channel, place int, err error) {
	c = channel{conn, json.NewDecoder(conn)}
	own, state := p.own, p.State()
	own.Age, own.Runs, own.Ends = time.Since(p.began), state.Phase != Meeting, state.Ends()
	var other hello
	if err := c.exchange(own, &other); err != nil {
		return c, 0, err
	}
	err = own.difference(other)
	switch {
	case err == nil, own.Ends, other.Ends: // The next launch may differ from one that ends.
	case own.yieldsTo(other):
		p.mu.Lock()
		p.refusal = err
		p.mu.Unlock()
	default:
		if _, again := p.said.LoadOrStore(err.Error(), true); !again {
			p.say("%s is refused: %v", other.Name, err)
		}
	}
	return c, slices.Index(own.List, other.Name), err
}
