package node

import (
	"bytes"
	"context"
	"sync"

	"tributary/comm/wire"
)

// newsQueue is the number of decisions and beacons that wait for a busy shard. It asks for any that do not fit.
const newsQueue = 256

// newsFeed passes the coordinator's broadcasts from the host's subscription to the shards of this server, so that the
// broker sends them to each server only once. The zero value has no subscribers.
type newsFeed struct {
	mu     sync.Mutex
	queues map[chan *wire.Message]bool // guarded by mu
}

// publish queues a copy of m for every subscriber. It never blocks.
func (f *newsFeed) publish(m *wire.Message) {
	payload := bytes.Clone(m.Tail)
	f.mu.Lock()
	defer f.mu.Unlock()
	for queue := range f.queues {
		select {
		case queue <- wire.NewMessage(m.Header, payload, nil):
		default:
		}
	}
}

// subscribe begins to queue messages. The caller must run forward, which passes them to take until ctx ends.
func (f *newsFeed) subscribe(ctx context.Context, take func(*wire.Message)) (forward func() error) {
	queue := make(chan *wire.Message, newsQueue)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.queues == nil {
		f.queues = map[chan *wire.Message]bool{}
	}
	f.queues[queue] = true
	return func() error {
		defer f.unsubscribe(queue)
		for {
			select {
			case m := <-queue:
				take(m)
			case <-ctx.Done():
				return nil
			}
		}
	}
}

func (f *newsFeed) unsubscribe(queue chan *wire.Message) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.queues, queue)
}
