package dialer

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// SlowLookup is the duration from which a lookup is not worth waiting for, if the name has an earlier answer.
	SlowLookup = 2 * time.Second
	// leastPatience is how long every lookup is awaited, so that a name that has moved is followed at once.
	leastPatience = 200 * time.Millisecond
)

// answer is the result of a lookup.
type answer struct {
	addresses []netip.Addr
	err       error
	took      time.Duration
}

// patience returns how long the lookup after this one is awaited.
func (a *answer) patience() time.Duration {
	if a.took >= SlowLookup {
		return leastPatience
	}
	return min(leastPatience+2*a.took, SlowLookup)
}

// lookup is one question to the name servers. It outlasts the callers that wait for it.
type lookup struct {
	host     string
	began    time.Time
	previous *answer // nil in a name's first lookup
	done     chan struct{}
	answer   *answer // set before done is closed
}

func (l *lookup) ended() bool {
	select {
	case <-l.done:
		return true
	default:
		return false
	}
}

// await returns the lookup's answer, or the previous answer if the lookup is late.
func (l *lookup) await(ctx context.Context) ([]netip.Addr, error) {
	var late <-chan time.Time
	if l.previous != nil {
		late = time.After(l.previous.patience() - time.Since(l.began))
	}
	select {
	case <-l.done:
	case <-late:
	case <-ctx.Done():
	}
	known := l.previous
	if l.ended() {
		known = l.answer
	}
	if known == nil {
		return nil, &net.DNSError{Name: l.host, Err: "no name server has answered yet", UnwrapErr: ctx.Err(),
			IsTimeout: errors.Is(ctx.Err(), context.DeadlineExceeded)}
	}
	return slices.Clone(known.addresses), known.err
}

// names remembers the latest lookup of each host name.
type names struct {
	resolve func(host string) ([]netip.Addr, error) // has its own timeouts

	mu     sync.Mutex
	latest map[string]*lookup // guarded by mu
}

// refresh returns the running lookup of host, and starts one if there is none.
func (n *names) refresh(host string) *lookup {
	n.mu.Lock()
	defer n.mu.Unlock()
	next := &lookup{host: host, began: time.Now(), done: make(chan struct{})}
	if last := n.latest[host]; last != nil {
		if !last.ended() {
			return last
		}
		next.previous = last.answer
	}
	if n.latest == nil {
		n.latest = map[string]*lookup{}
	}
	n.latest[host] = next
	go n.run(next)
	return next
}

// run completes a lookup. A name keeps its addresses while the name servers fail, but not once they deny that it exists.
func (n *names) run(l *lookup) {
	defer close(l.done)
	found, err := n.resolve(l.host)
	if err != nil && !isUnknown(err) && l.previous != nil && l.previous.err == nil {
		found, err = l.previous.addresses, nil
	}
	l.answer = &answer{err: err, took: time.Since(l.began)}
	for _, ip := range found {
		l.answer.addresses = append(l.answer.addresses, ip.Unmap())
	}
}

func isUnknown(err error) bool {
	dns, ok := errors.AsType[*net.DNSError](err)
	return ok && dns.IsNotFound
}

func (n *names) lookUp(ctx context.Context, host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip.Unmap()}, nil
	}
	return n.refresh(host).await(ctx)
}
