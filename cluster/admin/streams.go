package admin

import (
	"context"
	"sync"
	"time"

	"tributary/internal/core/watch"
)

// streamsEvery is the time between two requests for the counters of a job's replication streams.
const streamsEvery = 5 * time.Second

// streamCounts holds the messages that a job's replicas have discarded, as of the time asked.
type streamCounts struct {
	asked            time.Time
	refused, damaged uint64
}

// countStreams adds to s the stream messages that the job's replicas have discarded. Backups report nothing to the
// coordinator, so it asks the live servers. A server that does not answer at once is left out.
func (l *StatusPoller) countStreams(ctx context.Context, s *watch.Status) {
	if s.Replicas > 1 && time.Since(l.streams.asked) >= streamsEvery {
		ctx, cancel := context.WithTimeout(ctx, answerTime/4)
		defer cancel()
		stats := make([][]struct {
			Stream struct{ Refused, Damaged uint64 }
		}, len(s.Nodes))
		var wg sync.WaitGroup
		for i, n := range s.Nodes {
			if n.Alive {
				wg.Go(func() { _ = Ask(ctx, l.NATS, n.Name, "stats", []byte(s.Job), &stats[i]) })
			}
		}
		wg.Wait()
		l.streams = streamCounts{asked: time.Now()}
		for _, shards := range stats {
			for _, x := range shards {
				l.streams.refused += x.Stream.Refused
				l.streams.damaged += x.Stream.Damaged
			}
		}
	}
	s.StreamRefused, s.StreamDamaged = l.streams.refused, l.streams.damaged
}
