package client

import (
	"slices"

	"tributary/comm/wire"
	"tributary/internal/vec"
	"tributary/job/plan"
	"tributary/optim"
)

// A task does all that reads the values of a chunk before it is pushed. The session runs it, or lets the driver run it on
// another goroutine. Its results depend only on those values, so they are bitwise identical either way.

// tasksAhead is the number of a shard's next chunks whose tasks the driver runs in advance.
const tasksAhead = 4

// taskState says how far the task of a chunk is.
type taskState uint8

const (
	taskUnasked taskState = iota
	taskRunning
	taskDone
)

// taskKind says what a chunk needs.
type taskKind uint8

const (
	noTask      taskKind = iota
	averaging            // the mean of a bundle, or of a part of it
	narrowing            // bfloat16, under the encoding native
	unpacking            // a narrow or mixed chunk of a single packed gradient
	compressing          // the job's encoding
	claiming             // the checksum of a claim
	screening            // the checksum of values that are sent as they are
)

// chunkTask prepares one chunk of a bundle or of a single contribution, in all roles.
type chunkTask struct {
	kind    taskKind
	plan    *plan.Worker
	members bundle // run reads only fields of theirs that never change
	scope   scope
	chunk   int
	writes  []*buffer // hold the payloads, if those are in shared memory

	payloads []encodedChunk // by role: empty memory, and after run the result
	screened []screened     // by role and member
	claim    chunkClaim
}

// screened is the checksum of a chunk of one rank's values. finite is false if one is not, or if that is not known.
type screened struct {
	checksum uint32
	finite   bool
}

// add extends s, which begins as finite, by further values in float32 or bfloat16.
func (s *screened) add(values []byte, e wire.Encoding) {
	checksum, finite := vec.Screen(s.checksum, values, e == wire.BF16)
	*s = screened{checksum, s.finite && finite}
}

// run does the task. Any goroutine may call it.
func (t *chunkTask) run() {
	c := t.members.carrier()
	for i := range c.tensors {
		switch t.kind {
		case averaging:
			t.average(i)
		case narrowing:
			t.screen(i)
			payload := narrow(t.payloads[i].bytes, c.chunkValues(t.plan, i, t.chunk))
			t.payloads[i] = encodedChunk{bytes: payload, checksum: wire.Checksum(payload)}
		case unpacking:
			t.unpack()
		case compressing:
			t.payloads[i] = c.compress(t.plan, t.payloads[i].bytes, i, t.chunk)
		case claiming:
			t.claim.sum, t.claim.finite = wire.SumOf(c.chunkBytes(t.plan, 0, t.chunk))
		case screening:
			t.screen(i)
		}
	}
}

// screen scans the i-th role of a single contribution.
func (t *chunkTask) screen(i int) {
	checksum, finite := vec.Screen(0, t.members[0].chunkBytes(t.plan, i, t.chunk), false)
	t.screened = append(t.screened, screened{checksum, finite})
}

// chunkValues returns chunk ci of c's i-th role. It allocates memory if the chunk has packed bfloat16 values.
func (c *contribution) chunkValues(p *plan.Worker, i, ci int) []float32 {
	return c.tensors[i].Values(nil, p.Layout.Chunk(ci))
}

// chunkBytes is like chunkValues, but returns the bytes.
func (c *contribution) chunkBytes(p *plan.Worker, i, ci int) []byte {
	return wire.Bytes32(c.chunkValues(p, i, ci))
}

// found returns what a task has found in chunk ci of c's i-th role, or the zero value.
func (c *contribution) found(i, ci int) screened {
	if c.screened == nil {
		return screened{}
	}
	return c.screened[i*len(c.state)+ci]
}

// forgetScreened drops the checksums of the values of chunk ci. If an application has changed those too early, the shard
// would otherwise refuse every retry.
func (c *contribution) forgetScreened(ci int) {
	for i := ci; i < len(c.screened); i += len(c.state) {
		c.screened[i] = screened{}
	}
}

// screen returns the checksum of chunk ci of c's i-th role, and whether its values are finite.
func (c *contribution) screen(p *plan.Worker, i, ci int) (checksum uint32, finite bool) {
	if found := c.found(i, ci); found.finite {
		return found.checksum, true
	}
	return vec.Screen(0, c.chunkBytes(p, i, ci), false)
}

// awaitsTask reports whether the driver is running the task of chunk ci.
func (c *contribution) awaitsTask(ci int) bool { return c.tasks != nil && c.tasks[ci] == taskRunning }

// offloadTasks makes the session pass its tasks to start, which must run each and then call finishTask.
func (p *pushes) offloadTasks(start func(*chunkTask)) { p.startTask = start }

// taskFor returns what chunk ci of c needs before it is sent to shard k. b is nil, or the bundle that c carries.
func (p *pushes) taskFor(c *contribution, b bundle, k, ci int) taskKind {
	switch e := p.plan.RankEncoding(); {
	case c.claims.chunks != nil:
		return claiming
	case c.Null || c.Runs != nil || e.Feedback() || e == wire.Masked || e == wire.Seeds:
		return noTask
	case e != wire.F32:
		return compressing
	case b != nil:
		return averaging
	case c.Packed.IsPacked() && p.plan.PushesNarrow(ci), p.isMixed(c, ci):
		return unpacking
	case p.narrows(c, k, ci):
		return narrowing
	case p.startTask != nil && !p.buffers.holds(c.vector(optim.Grad)) && !p.isNear(k): // A connection's writer screens only buffers.
		return screening
	}
	return noTask
}

// prepare runs or starts the tasks of c for shard k's chunks from ci on, and reports whether chunk ci can be sent. b is
// nil unless c is pushed as a part of that bundle.
func (p *pushes) prepare(c *contribution, b bundle, k, ci int) bool {
	if b != nil && c != b.carrier() {
		return true
	}
	if c.tasks == nil {
		c.tasks = make([]taskState, len(c.state))
	}
	members, start, ahead := b, p.startTask, tasksAhead
	if b == nil {
		members = bundle{c}
	}
	if start == nil {
		start, ahead = p.runTask, 1
	}
	for next := ci; next < min(ci+ahead, p.ranges[k].Hi); next++ {
		if c.tasks[next] != taskUnasked || c.state[next] != unsent || !p.maySendInBundle(members, c, next) {
			continue
		}
		c.tasks[next] = taskDone
		if kind := p.taskFor(c, b, k, next); kind != noTask {
			c.tasks[next] = taskRunning
			start(p.newTask(kind, members, k, next))
		}
	}
	return c.tasks[ci] == taskDone
}

// newTask returns a task for chunk ci of shard k, with the memory for its payloads.
func (p *pushes) newTask(kind taskKind, members bundle, k, ci int) *chunkTask {
	c := members.carrier()
	t := &chunkTask{kind: kind, plan: p.plan, members: members, scope: c.scope, chunk: ci}
	for i := range c.tensors {
		switch {
		case kind == averaging && p.isNear(k):
			x, place := p.sharedMean(c, i, k, ci)
			x.writers++
			t.writes = append(t.writes, x)
			t.payloads = append(t.payloads, encodedChunk{bytes: place, shared: true})
		case kind == unpacking && !p.isMixed(c, ci):
			t.payloads = append(t.payloads, encodedChunk{})
		case kind != claiming && kind != screening:
			t.payloads = append(t.payloads, encodedChunk{bytes: p.encoder.sparePayload()})
		}
	}
	return t
}

func (p *pushes) runTask(t *chunkTask) {
	t.run()
	p.finishTask(t)
}

// finishTask keeps the results of a task that has run. It drops them if a member was discarded meanwhile, because its
// application may have reused the memory.
func (p *pushes) finishTask(t *chunkTask) {
	for _, x := range t.writes {
		x.writers--
	}
	carrier := t.members.carrier()
	if carrier.scope != t.scope {
		return
	}
	if slices.ContainsFunc(t.members, func(c *contribution) bool { return !p.flight.has(c) }) {
		carrier.tasks[t.chunk] = taskUnasked
		return
	}
	carrier.tasks[t.chunk] = taskDone
	if t.kind == claiming {
		claim := &carrier.claims.chunks[t.chunk]
		claim.sum, claim.finite = t.claim.sum, t.claim.finite
	}
	for i, payload := range t.payloads {
		*carrier.payload(i, t.chunk) = payload
	}
	for at, found := range t.screened {
		i, c := at/len(t.members), t.members[at%len(t.members)]
		if c.screened == nil {
			c.screened = make([]screened, len(c.roles)*len(c.state))
		}
		c.screened[i*len(c.state)+t.chunk] = found
	}
}
