package direct

import (
	"crypto/rand"
	"crypto/subtle"
	"sync"
	"time"

	"tributary/comm"
)

// Whether a worker may connect is for the broker to judge: it alone knows all permissions and
// who lost them. A worker that asks for an endpoint's address through the broker, and can read the
// answer there, gets an access token with it, and keeps its connection as long as it goes on
// asking.

// member is a worker of a job, as the broker knows it by the subjects that it uses.
type member struct{ job, worker string }

// may reports whether a subject is one that the member has to do with at an endpoint.
func (m member) may(publish bool, subject string) bool {
	if publish {
		at, ok := owner(subject)
		return ok && at.member == m
	}
	return subject == comm.WorkerSubject(m.job, m.worker) || subject == comm.ParamsSubject(m.job)
}

// passes are the access tokens of an endpoint.
type passes struct {
	connected func() bool // to the broker; nil: always

	mu      sync.Mutex
	members map[member]*pass // guarded by mu, as all below
	away    time.Time        // when the broker was last found to be away
	tidied  time.Time
}

type pass struct {
	token string
	heard time.Time // when the member last asked through the broker
}

// confirm notes that a member has asked through the broker, and returns its token.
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

// holds reports whether a member that has shown token may be connected now.
func (p *passes) holds(m member, token string, now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.members[m]
	return s != nil && subtle.ConstantTimeCompare([]byte(s.token), []byte(token)) == 1 && p.freshLocked(s, now)
}

// freshLocked reports whether the holder has asked lately. While the broker is away from here
// nobody can, and afterwards everybody has the whole time again.
func (p *passes) freshLocked(s *pass, now time.Time) bool {
	if p.connected != nil && !p.connected() {
		p.away = now
	}
	return now.Sub(s.heard) < routeTTL || now.Sub(p.away) < routeTTL
}
