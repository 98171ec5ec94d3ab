package coding

import "sync"

// Channel is one end of a connection. One goroutine may encode while another decodes, and any may call the other methods.
//
// A sender names a slot for each series. The receiver keeps a payload there only if its own terms leave room, and says
// so. Only then does the sender use that base. So no peer can make a process hold more than its terms allow.
type Channel struct {
	bases *Bases

	mu       sync.Mutex // guards the fields below, and those of each channelJob
	jobs     map[string]*channelJob
	closed   bool
	lastSlot uint64
	unkept   map[uint64]*slot // the slots that the peer has not confirmed, by number
	received map[uint64]*receivedBase
}

// channelJob is the state of one job whose tensors the channel may code.
type channelJob struct {
	*jobBases
	meter *Meter
	slots map[*series]*slot
	seen  uint64 // the value of ends when slots was last tidied
}

// NewChannel returns a channel that has no terms yet. It must be closed.
func NewChannel(bases *Bases) *Channel {
	return &Channel{bases: bases, jobs: map[string]*channelJob{}, unkept: map[uint64]*slot{}, received: map[uint64]*receivedBase{}}
}

// Allow sets the terms of a job. meter, which may be nil, counts its tensors in both directions.
func (c *Channel) Allow(job string, t Terms, meter *Meter) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if j := c.jobs[job]; j != nil && j.key.submission == t.Submission {
		j.setTerms(t)
		j.meter = meter
		return
	}
	if c.forbidLocked(job); !c.closed {
		c.jobs[job] = &channelJob{jobBases: c.bases.open(job, t), meter: meter, slots: map[*series]*slot{}}
	}
}

// Forbid withdraws the terms of a job, and frees its bases in both directions.
func (c *Channel) Forbid(job string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forbidLocked(job)
}

func (c *Channel) forbidLocked(job string) {
	j := c.jobs[job]
	if j == nil {
		return
	}
	for _, s := range j.slots {
		delete(c.unkept, s.number)
	}
	for number, b := range c.received {
		if b.job == j.jobBases {
			c.freeLocked(number)
		}
	}
	delete(c.jobs, job)
	c.bases.close(j.jobBases)
}

// Close withdraws all terms for good.
func (c *Channel) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	for job := range c.jobs {
		c.forbidLocked(job)
	}
}

// Count records that a tensor of a job has travelled in the given bytes, and how many coding has saved.
func (c *Channel) Count(job string, travelled, saved int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if j := c.jobs[job]; j != nil {
		j.meter.count(travelled, saved)
	}
}
