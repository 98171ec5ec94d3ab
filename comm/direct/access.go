package direct

import (
	"crypto/rand"
	"crypto/subtle"
	"sync"
	"time"

	"tributary/comm"
)

// The broker decides whether a worker may connect, because only the broker knows all permissions and revocations. A
// worker that requests an endpoint's address through the broker, and may read the reply, receives an access token. It
// keeps its direct connection as long as it keeps repeating that request.

// member identifies a worker of a job by the names in its subjects.
type member struct{ job, worker string }

// may reports whether the member may publish to subject (publish is true) or subscribe to it (false) at an endpoint.
func (m member) may(publish bool, subject string) bool {
	if publish {
		at, ok := owner(subject)
		return ok && at.member == m
	}
	return subject == comm.WorkerSubject(m.job, m.worker) || subject == comm.ParamsSubject(m.job)
}

// passes holds the access tokens that an endpoint has issued.
type passes struct {
	connected func() bool // reports whether the broker is connected; nil means always

	mu      sync.Mutex
	members map[member]*pass // guarded by mu, like the fields below
	away    time.Time        // when the broker was last seen to be disconnected
	tidied  time.Time
}

type pass struct {
	token string
	heard time.Time // when the member last asked through the broker
}

// confirm records that m has requested the address through the broker, and returns its new or renewed access token.
func (p *passes) confirm(m member, now time.Time) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.Sub(p.tidied) >= routeTTL {
		p.tidied = now
		for x, s := range p.members {
			if !p.freshLocked(s, now) {
				delete(p.members, x)
			}
		}
	}
	s := p.members[m]
	if s == nil || !p.freshLocked(s, now) {
		s = &pass{token: rand.Text()}
		if p.members == nil {
			p.members = map[member]*pass{}
		}
		p.members[m] = s
	}
	s.heard = now
	return s.token
}

// holds reports whether token is m's access token and has not expired.
func (p *passes) holds(m member, token string, now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.members[m]
	return s != nil && subtle.ConstantTimeCompare([]byte(s.token), []byte(token)) == 1 && p.freshLocked(s, now)
}

// freshLocked reports whether s was renewed within routeTTL. Tokens do not expire while the broker is disconnected, or
// for routeTTL afterwards, because they cannot be renewed meanwhile.
func (p *passes) freshLocked(s *pass, now time.Time) bool {
	if p.connected != nil && !p.connected() {
		p.away = now
	}
	return now.Sub(s.heard) < routeTTL || now.Sub(p.away) < routeTTL
}
