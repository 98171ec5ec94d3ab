package dialer

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"tributary/internal/test/bubble"
)

// These machines accept a connection, accept it after a second even if it was abandoned, refuse it, or never answer.
const (
	first, second = "192.0.2.1", "192.0.2.2"
	distant       = "192.0.2.3"
	refusing      = "192.0.2.4"
	silent        = "2001:db8::5"
)

const timeout = 2 * time.Second

// lab simulates those machines and the name servers in virtual time.
type lab struct {
	*testing.T
	Dialer
	record        atomic.Pointer[answer]
	lookups, open atomic.Int32
}

type labConn struct {
	net.Conn
	host string
	open *atomic.Int32
}

func (c labConn) Close() error {
	c.open.Add(-1)
	return nil
}

func inLab(t *testing.T, test func(*lab)) {
	bubble.Test(t, func(t *testing.T) {
		l := &lab{T: t}
		l.Dialer = Dialer{Timeout: timeout, network: &network{names: names{resolve: l.resolve}, connect: l.accept}}
		test(l)
		l.settle()
		if n := l.open.Load(); n != 0 {
			t.Errorf("%d connections have leaked", n)
		}
	})
}

// settle lets all lookups end.
func (l *lab) settle() { <-time.After(time.Minute) }

func (l *lab) resolve(string) ([]netip.Addr, error) {
	l.lookups.Add(1)
	record := l.record.Load()
	<-time.After(record.took)
	return record.addresses, record.err
}

func (l *lab) accept(ctx context.Context, _, address string) (net.Conn, error) {
	host, _, _ := net.SplitHostPort(address)
	switch host {
	case refusing:
		return nil, syscall.ECONNREFUSED
	case silent:
		<-ctx.Done()
		return nil, ctx.Err()
	case distant:
		<-time.After(time.Second)
	}
	l.open.Add(1)
	return labConn{host: host, open: &l.open}, nil
}

func (l *lab) answers(after time.Duration, hosts ...string) {
	record := &answer{took: after}
	for _, host := range hosts {
		record.addresses = append(record.addresses, netip.MustParseAddr(host))
	}
	l.record.Store(record)
}

// dials checks the duration of a dial, and its machine or the end of its error.
func (l *lab) dials(want string, after time.Duration) {
	l.Helper()
	began := time.Now()
	var got string
	if conn, err := l.Dial(l.Context(), "name:1"); err != nil {
		got = err.Error()
	} else {
		got = conn.(labConn).host
		conn.Close()
	}
	if !strings.HasSuffix(got, want) || time.Since(began) != after {
		l.Errorf("got %s after %v, want %s after %v", got, time.Since(began), want, after)
	}
}

func TestOnlyTheFirstDialWaitsForASlowNameServer(t *testing.T) {
	inLab(t, func(l *lab) {
		l.answers(5*time.Second, first)
		var sockets sync.WaitGroup
		for range 8 {
			sockets.Go(func() { l.dials(first, 5*time.Second) })
		}
		sockets.Wait()
		l.dials(first, leastPatience)
		l.dials(first, 0)
		if n := l.lookups.Load(); n != 2 {
			l.Errorf("%d lookups, want 2", n)
		}
	})
}

func TestLookupOutlastsItsCaller(t *testing.T) {
	inLab(t, func(l *lab) {
		l.answers(5*time.Second, first)
		ctx, cancel := context.WithTimeout(l.Context(), time.Second)
		defer cancel()
		_, err := l.Dial(ctx, "name:1")
		if op, ok := errors.AsType[*net.OpError](err); !ok || op.Op != "dial" || !op.Timeout() {
			l.Errorf("got %v, want the timeout of a dial", err)
		}
		l.dials(first, 4*time.Second)
	})
}

// The old machine still accepts connections.
func TestMovedNameTakesOneLookup(t *testing.T) {
	for _, took := range []time.Duration{0, 50 * time.Millisecond, 1900 * time.Millisecond} {
		inLab(t, func(l *lab) {
			for _, host := range []string{first, second} {
				l.answers(took, host)
				l.dials(host, took)
			}
		})
	}
}

func TestLateAnswerRedirectsTheDial(t *testing.T) {
	inLab(t, func(l *lab) {
		l.answers(0, silent)
		l.dials("deadline exceeded", timeout)
		l.answers(5*time.Second, second)
		l.dials("deadline exceeded", leastPatience+timeout)
		l.dials("deadline exceeded", timeout)
		l.dials(second, time.Second-leastPatience)
	})
}

func TestAddressesOutliveTheNameServersButNotTheName(t *testing.T) {
	inLab(t, func(l *lab) {
		l.answers(0, first)
		l.dials(first, 0)
		l.record.Store(&answer{err: &net.DNSError{IsTimeout: true}, took: 20 * time.Second})
		for range 3 {
			l.dials(first, leastPatience)
			l.settle()
		}
		l.record.Store(&answer{err: &net.DNSError{Err: "no such host", IsNotFound: true}})
		l.dials("no such host", 0)
		l.answers(0, second)
		l.dials(second, 0)
	})
}

func TestSeveralAddresses(t *testing.T) {
	inLab(t, func(l *lab) {
		l.answers(0, silent, refusing, first, second)
		l.dials(first, stagger)
		l.answers(0, distant, first)
		l.dials(first, time.Second)
		l.Choose = func(addresses []string) ([]string, error) { return addresses[1:], nil }
		l.dials(first, 0)
	})
}
