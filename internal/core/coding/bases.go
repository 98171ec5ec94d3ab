package coding

import (
	"sync"
	"sync/atomic"
)

// Bases is the memory for coding that the connections of one server or worker share. A job's part is limited by its
// [Terms], and ends when no connection has them any more. The zero value is ready to use.
type Bases struct {
	mu   sync.Mutex
	jobs map[jobKey]*jobBases // guarded by mu
}

type jobKey struct {
	name       string
	submission uint64
}

// Bytes returns the memory that is reserved for bases.
func (b *Bases) Bytes() (n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, j := range b.jobs {
		j.mu.Lock()
		n += j.held
		j.mu.Unlock()
	}
	return n
}

// open returns a job's part for a connection, which must close it.
func (b *Bases) open(job string, t Terms) *jobBases {
	b.mu.Lock()
	defer b.mu.Unlock()
	key := jobKey{job, t.Submission}
	j := b.jobs[key]
	if j == nil {
		if b.jobs == nil {
			b.jobs = map[jobKey]*jobBases{}
		}
		j = &jobBases{key: key, series: map[seriesKey]*series{}}
		b.jobs[key] = j
	}
	j.users++
	j.setTerms(t)
	return j
}

func (b *Bases) close(j *jobBases) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if j.users--; j.users == 0 {
		delete(b.jobs, j.key)
	}
}

// A series that is no longer sent, as after its shard has moved, ends after patience times its usual interval. Time is
// counted in laps: one begins with each step that is newer than all before.
const (
	patience      = 4
	firstInterval = 8
)

// moment orders the payloads of a job.
type moment struct{ timeline, step uint64 }

func (m moment) after(o moment) bool {
	return m.timeline > o.timeline || m.timeline == o.timeline && m.step > o.step
}

// jobBases holds what a process has sent of one job, and accounts for what it has received.
type jobBases struct {
	key   jobKey
	users int           // guarded by Bases.mu
	ends  atomic.Uint64 // the number of series that have ended

	mu     sync.Mutex // guards the fields below
	terms  Terms
	held   int64
	series map[seriesKey]*series
	newest moment
	lap    uint64
}

func (j *jobBases) setTerms(t Terms) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.terms = t
}

// reserve reports whether n further bytes fit, and counts them if so.
func (j *jobBases) reserve(n int) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.reserveLocked(n)
}

func (j *jobBases) reserveLocked(n int) bool {
	if j.held+int64(n) > j.terms.Bytes {
		return false
	}
	j.held += int64(n)
	return true
}

func (j *jobBases) release(n int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.held -= int64(n)
}

// seriesAt returns the series of a payload that is about to be sent, or nil if there is no room for it.
func (j *jobBases) seriesAt(key seriesKey, now moment) *series {
	j.mu.Lock()
	defer j.mu.Unlock()
	if now.after(j.newest) {
		j.newest = now
		j.lap++
		j.endIdleLocked()
	}
	s := j.series[key]
	if s == nil {
		versions := min(max(j.terms.Versions, 1), mostVersions)
		reserved := versions * snapshotCopies * key.bytes
		if !j.reserveLocked(reserved) {
			return nil
		}
		s = &series{reserved: reserved, lap: j.lap, interval: firstInterval, snapshots: make([]snapshot, versions)}
		j.series[key] = s
	}
	if j.lap > s.lap {
		s.lap, s.interval = j.lap, j.lap-s.lap
	}
	return s
}

func (j *jobBases) endIdleLocked() {
	for key, s := range j.series {
		if j.lap-s.lap > patience*s.interval {
			delete(j.series, key)
			j.held -= int64(s.reserved)
			s.end()
			j.ends.Add(1)
		}
	}
}
