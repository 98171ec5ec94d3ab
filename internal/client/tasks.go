package client

import (
	"slices"

	"tributary/job/plan"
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

// chunkTask prepares one chunk of a bundle or of a single contribution, in all roles.
type chunkTask struct {
	kind    taskKind
	plan    *plan.Worker
	members bundle // run reads only fields of theirs that never change
	scope   scope
	chunk   int
	writes  []*buffer // hold the payloads, if those are in shared memory

	payloads []encodedChunk // by role: empty memory, and after run the result
	screened [][]screened   // by role, then by member
	claim    *chunkClaim
}

// run does the task. Any goroutine may call it.
func (t *chunkTask) run() {
	for role := range t.members.carrier().tensors {
		t.kind.run(t, role)
	}
}

// awaitsTask reports whether the driver is running the task of a chunk.
func (c *contribution) awaitsTask(chunk int) bool {
	return c.tasks != nil && c.tasks[chunk] == taskRunning
}

// offloadTasks makes the session pass its tasks to start, which must run each and then call finishTask.
func (p *pushes) offloadTasks(start func(*chunkTask)) { p.startTask = start }

// prepare runs or starts the tasks of c for a shard's chunks from first on, and reports whether first can be sent. b is
// nil unless c is pushed as a part of that bundle.
func (p *pushes) prepare(c *contribution, b bundle, shard, first int) bool {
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
	for chunk := first; chunk < min(first+ahead, p.ranges[shard].Hi); chunk++ {
		if c.tasks[chunk] != taskUnasked || c.state[chunk] != unsent || !p.maySendInBundle(members, c, chunk) {
			continue
		}
		c.tasks[chunk] = taskDone
		if kind := p.taskFor(c, b, shard, chunk); kind != nil {
			c.tasks[chunk] = taskRunning
			start(p.newTask(kind, members, shard, chunk))
		}
	}
	return c.tasks[first] == taskDone
}

// newTask returns a task for a chunk of a shard, with the memory for its payloads.
func (p *pushes) newTask(kind taskKind, members bundle, shard, chunk int) *chunkTask {
	t := &chunkTask{kind: kind, plan: p.plan, members: members, scope: members.carrier().scope, chunk: chunk}
	for role := range members.carrier().tensors {
		kind.reserve(p, t, shard, role)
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
	if t.claim != nil {
		claim := &carrier.claims.chunks[t.chunk]
		claim.sum, claim.finite = t.claim.sum, t.claim.finite
	}
	for role, payload := range t.payloads {
		*carrier.payload(role, t.chunk) = payload
	}
	for role, ofMembers := range t.screened {
		for member, found := range ofMembers {
			t.members[member].keepScreened(role, t.chunk, found)
		}
	}
}
