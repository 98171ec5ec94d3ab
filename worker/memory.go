package worker

import (
	"cmp"
	"fmt"

	"tributary/client"
	"tributary/comm/wire"
)

// maxMemory is how many numbers the state of a rank has room for.
const maxMemory = 1 << 18

// memory is what an objective remembers of each example. A rank has its own, as a state that
// goes with what it pushes.
type memory struct {
	before, after []float32 // of all examples, before this step and after it
	examples      []int     // of the current batch
	now           []float64
}

// choose says what a batch sees: the numbers of its examples, or all of a queue of that length.
func (m *memory) choose(examples []int, queue int) {
	if queue == 0 {
		m.examples = append(m.examples[:0], examples...)
	}
	for i := len(m.examples); i < queue; i++ {
		m.examples = append(m.examples, i)
	}
}

// recall is what is remembered of the current batch.
func (m *memory) recall() []float64 {
	m.now = m.now[:0]
	for _, e := range m.examples {
		m.now = append(m.now, float64(m.before[e]))
	}
	return m.now
}

// note keeps what the objective makes of that.
func (m *memory) note(x []float64) {
	for i, e := range m.examples {
		m.after[e] = float32(x[i])
	}
}

// remembers reports whether ranks have a memory of examples.
func (b *batch) remembers() bool { return b.criterion != nil && b.criterion.loss.Memory != nil }

// keeps is how many numbers a rank keeps from step to step.
func (b *batch) keeps() int {
	switch {
	case b.rollouts() != nil && !b.task.Spec.IsFederated():
		return b.rollouts().StateLen()
	case b.remembers():
		return cmp.Or(b.criterion.queue(), b.task.Train.N)
	case b.estimate != nil && b.estimate.State != nil:
		return b.estimate.State(b.model.Tensors())
	}
	return 0
}

// checkMemory says why the state of a rank has no room for that.
func (b *batch) checkMemory() error {
	n := b.keeps()
	switch {
	case n <= maxMemory:
		return nil
	case b.remembers():
		return fmt.Errorf("objective: %s remembers a number of each training example, up to %d, and there are %d: want fewer (data.keep) or another objective", b.criterion.loss.Name, maxMemory, n)
	}
	return fmt.Errorf("estimate: %s keeps %d numbers for each rank, and there is room for %d: want a smaller model, fewer particles, or directions", b.estimate.Name, n, maxMemory)
}

// begin is called before a rank computes, and end with what it computed.
func (c *calculator) begin(rank int) {
	n := c.keeps()
	if n == 0 || c.rollouts() != nil {
		return
	}
	before := c.states[rank]
	if c.estimate != nil {
		c.estimate.Kept = make([]float32, n)
		copy(c.estimate.Kept, before)
		return
	}
	m := &c.criterion.memory
	if m.before = before; m.before == nil {
		m.before = make([]float32, n)
		first := float32(c.criterion.loss.Memory(c.criterion.loss.Hyper()))
		for i := range m.before {
			m.before[i] = first
		}
	}
	m.after = append([]float32(nil), m.before...)
}

func (c *calculator) end(con *client.Contribution) {
	if c.keeps() == 0 {
		return
	}
	after := c.states[con.Rank]
	if c.estimate != nil {
		after = c.estimate.Kept
	} else if c.remembers() {
		after = c.criterion.memory.after
	}
	c.states[con.Rank], con.State = after, wire.Bytes32(after)
}
