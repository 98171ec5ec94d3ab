// Package board lets the scripts of a job share the results of an evaluation (docs/internals/protocol.md, "Boards").
//
// A board is a cache. Any message may be lost, and a script computes the results that it does not get. The script decides
// which batches it computes and whose results it takes, so notes and results are opaque here.
package board

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/comm"
)

const (
	outboxLength = 1024                  // A board drops further messages while this many wait for the broker.
	readWait     = 50 * time.Millisecond // the longest wait of [Board.Read]
	retryEvery   = 250 * time.Millisecond
)

// Board drives a [cache] over a connection to the broker, while its script computes. No method waits for the broker.
type Board struct {
	outbox  chan message
	arrived chan struct{}

	mu    sync.Mutex
	cache *cache // guarded by mu
}

// Open joins the board of a job's submission until ctx ends. The connection should carry nothing urgent. sender is the name
// to which the credentials bind this process, or "".
func Open(ctx context.Context, nc *nats.Conn, job, submission, sender string) (*Board, error) {
	id := rand.Text()
	if sender == "" {
		sender = id
	}
	b := &Board{outbox: make(chan message, outboxLength), arrived: make(chan struct{}, 1)}
	b.cache = newCache(id, min(pieceBytes, int(nc.MaxPayload())/2), b.enqueue)
	for _, reader := range []string{everybody, id} {
		sub, err := nc.Subscribe(comm.BoardSubject(job, submission, reader, "*"), b.receive)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { _ = sub.Unsubscribe() }) // It fails only if the connection has ended.
	}
	if err := nc.Flush(); err != nil {
		return nil, err
	}
	go b.run(ctx, func(m message) {
		_ = nc.Publish(comm.BoardSubject(job, submission, m.to, sender), m.encode()) // A lost message costs only time.
	})
	return b, nil
}

// run publishes the outbox, and repeats requests that have no answer.
func (b *Board) run(ctx context.Context, publish func(message)) {
	var retry <-chan time.Time
	for {
		select {
		case m := <-b.outbox:
			publish(m)
		case <-retry:
			retry = nil
		case <-ctx.Done():
			return
		}
		if retry == nil && b.fetch() {
			retry = time.After(retryEvery)
		}
	}
}

// fetch sends the requests that are due, and reports whether results are still wanted.
func (b *Board) fetch() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.cache.fetch(time.Now())
	return len(b.cache.fetches.holders) > 0
}

func (b *Board) enqueue(m message) {
	select {
	case b.outbox <- m:
	default:
	}
}

func (b *Board) receive(raw *nats.Msg) {
	m, ok := decode(raw.Data)
	if !ok {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.cache.receive(m, time.Now())
	if b.cache.hasNews() {
		select {
		case b.arrived <- struct{}{}:
		default:
		}
	}
}

// Post publishes a post of the script. A post with a new caller begins a call, and ends the one before.
func (b *Board) Post(p Post) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.cache.post(p)
}

// Read begins to fetch further results, and returns the news of the present call. If there are none and wait is true, it
// waits a moment for some.
func (b *Board) Read(wanted []Key, wait bool) News {
	news := b.read(wanted)
	if !wait || len(news.Notes)+len(news.Results) > 0 {
		return news
	}
	select {
	case <-b.arrived:
	case <-time.After(readWait):
	}
	return b.read(nil)
}

func (b *Board) read(wanted []Key) News {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.cache.want(wanted, time.Now())
	return b.cache.takeNews()
}
