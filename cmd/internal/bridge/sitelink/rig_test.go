package sitelink

import (
	"bytes"
	"context"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/base/pieces"
	"tributary/internal/test/bubble"
)

const testJob = "study"

// rig is a network in virtual time, which may lose and repeat messages. It checks the fields of all that are sent.
type rig struct {
	*testing.T
	broker *comm.Memory

	mu     sync.Mutex
	random *rand.Rand
	loss   float64 // the chance that a message is lost, and that it is repeated
	bytes  map[string]int
	kinds  [wire.NumKinds]int
}

func runRig(t *testing.T, seed uint64, loss float64, test func(*rig)) {
	bubble.Test(t, func(t *testing.T) {
		test(&rig{T: t, broker: comm.NewMemory(), random: rand.New(rand.NewPCG(seed, 1)), loss: loss, bytes: map[string]int{}})
	})
}

// wireConn is one process's connection to a rig.
type wireConn struct {
	comm.Conn
	rig  *rig
	name string
	dead bool // The process has been killed. It is guarded by rig.mu.
}

func (r *rig) connect(name string) *wireConn {
	c := &wireConn{Conn: r.broker.Connect(name), rig: r, name: name}
	r.Cleanup(func() { c.Close() })
	return c
}

func (c *wireConn) kill() {
	c.rig.mu.Lock()
	defer c.rig.mu.Unlock()
	c.dead = true
}

func (c *wireConn) Publish(subject string, h *wire.Header, tail []byte) error {
	c.rig.checkFields(h)
	for range c.copies(h.Kind, len(tail)) {
		if err := c.Conn.Publish(subject, h, tail); err != nil {
			return err
		}
	}
	return nil
}

func (c *wireConn) copies(kind wire.Kind, size int) int {
	r := c.rig
	r.mu.Lock()
	defer r.mu.Unlock()
	r.bytes[c.name] += size
	r.kinds[kind]++
	switch x := r.random.Float64(); {
	case c.dead || x < r.loss:
		return 0
	case x < 2*r.loss:
		return 2
	}
	return 1
}

func (r *rig) sent(name string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.bytes[name]
}

func (r *rig) count(kind wire.Kind) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.kinds[kind]
}

func (r *rig) checkFields(h *wire.Header) {
	allowed := strings.Fields("k j su wk " + wire.Uses[h.Kind].Fields)
	for field, value := range reflect.ValueOf(*h).Fields() {
		if key, _, _ := strings.Cut(field.Tag.Get("msgpack"), ","); !value.IsZero() && !slices.Contains(allowed, key) {
			r.Errorf("a %s has the field %s, which wire.Uses does not list", wire.Uses[h.Kind].Name, key)
		}
	}
}

// listen starts a process of the script.
func (r *rig) listen(run uint64, absent ...string) (*Hub, *wireConn) {
	conn := r.connect("script")
	h, err := Listen(HubOptions{Conn: conn, Job: testJob, Run: run, Sites: []string{"north", "south"}, Absent: absent, Greeting: []byte("hello"), Timeout: time.Minute})
	if err != nil {
		r.Fatal(err)
	}
	r.Cleanup(func() { h.Close() })
	return h, conn
}

// join starts a process of a site, which accepts the greeting.
func (r *rig) join(o LinkOptions) (*Link, *wireConn, error) {
	conn := r.connect(o.Site)
	o.Conn, o.Job, o.Patience, o.OnWait = conn, testJob, 30*time.Second, func(string) {}
	l, greeting, err := Join(r.Context(), o)
	if err != nil {
		return nil, nil, err
	}
	r.Cleanup(func() { l.Close() })
	if string(greeting) != "hello" {
		r.Errorf("the greeting is %q", greeting)
	}
	l.Accept()
	return l, conn, nil
}

func (r *rig) mustJoin(o LinkOptions) (*Link, *wireConn) {
	l, conn, err := r.join(o)
	if err != nil {
		r.Fatal(err)
	}
	return l, conn
}

// next returns the link's next call, which must come within an hour.
func (r *rig) next(l *Link) (*Call, error) {
	ctx, cancel := context.WithTimeout(r.Context(), time.Hour)
	defer cancel()
	return l.Next(ctx)
}

// echo answers the next call with its parts in reverse order.
func (r *rig) echo(l *Link) {
	call, err := r.next(l)
	if err != nil {
		r.Fatal(err)
	}
	l.Reply(call, reversed(call.Parts)...)
}

func reversed(parts [][]byte) [][]byte {
	parts = slices.Clone(parts)
	slices.Reverse(parts)
	return parts
}

// pendingCall is a call that runs in its own goroutine.
type pendingCall struct {
	sent, reply [][]byte
	err         chan error
}

func (r *rig) call(h *Hub, site int, room Room, parts ...[]byte) *pendingCall {
	c := &pendingCall{sent: parts, err: make(chan error, 1)}
	var values []pieces.Value
	for _, part := range parts {
		values = append(values, pieces.NewValue(part))
	}
	go func() {
		ctx, cancel := context.WithTimeout(r.Context(), time.Hour)
		defer cancel()
		var err error
		c.reply, err = h.Call(ctx, site, values, room)
		c.err <- err
	}()
	return c
}

func (r *rig) wantEcho(c *pendingCall) {
	r.Helper()
	if err := <-c.err; err != nil || !slices.EqualFunc(c.reply, reversed(c.sent), bytes.Equal) {
		r.Fatalf("the reply is not the echo of its call; the error is %v", err)
	}
}

func randomBytes(seed byte, n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b)
	return b
}
