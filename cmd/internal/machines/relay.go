package machines

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"sync"

	"tributary/cluster/admin"
)

// relay holds the states of the launchers that are connected to this one.
type relay struct {
	mu      sync.Mutex
	view    View
	changes int
}

// answer is a relay's reply to a report.
type answer struct {
	View  View `json:",omitzero"` // nil if nothing has changed since the previous answer
	Taken bool `json:",omitzero"` // Another launcher is connected for the same place.
}

// report records a launcher's state. known is the number of changes that the launcher has been told, and is updated.
func (r *relay) report(place int, s State, known *int) (a answer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if old := r.view[place]; old.Phase != Absent && old.Started != s.Started {
		return answer{Taken: true}
	} else if s.newerThan(old) {
		r.view[place] = s
		r.changes++
	}
	if *known != r.changes {
		*known = r.changes
		a.View = slices.Clone(r.view)
	}
	return a
}

// drop forgets the launcher whose last report was s.
func (r *relay) drop(place int, s State) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.view[place].Started == s.Started {
		r.view[place] = State{}
		r.changes++
	}
}

// accept serves one of the machine's ports until it is closed. All but the launcher's port only show that they are open.
func (p *Peers) accept(l net.Listener, port int) {
	for {
		conn, err := l.Accept()
		switch config := p.tls.Load(); {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			admin.Sleep(p.life, p.Interval())
		case port != LauncherPort || config == nil:
			conn.Close()
		default:
			p.running.Go(func() { p.answerReports(conn, config) })
		}
	}
}

// answerReports serves one launcher until it ends or falls silent.
func (p *Peers) answerReports(conn net.Conn, config *tls.Config) {
	defer conn.Close()
	defer context.AfterFunc(p.life, func() { conn.Close() })()
	c, place, err := p.greet(tls.Server(conn, config))
	var state State
	if err != nil || place < 0 || c.in.Decode(&state) != nil {
		return
	}
	defer p.relay.drop(place, state)
	for known := 0; ; {
		var next *State // A launcher whose state has not changed sends null.
		if c.exchange(p.relay.report(place, state, &known), &next) != nil {
			return
		}
		if next != nil {
			state = *next
		}
	}
}
