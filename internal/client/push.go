package client

import (
	"fmt"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/packed"
	"tributary/internal/base/role"
	"tributary/internal/core/ledger"
	"tributary/internal/core/table"
	"tributary/layout"
	"tributary/optim"
)

// Contribution has the fields of [tributary/client.Contribution], which explains those for users.
type Contribution struct {
	Rank       int
	Step       uint64
	Version    uint64
	Grad       []float32
	Extra      map[optim.Role][]float32
	Runs       []layout.Range
	Embeddings []EmbeddingGrad
	Weights    []float32
	Examples   float64
	Loss       float64
	LocalSteps uint64
	Null       bool
	Unused     []int
	Rates      []float64
	Overrides  []optim.Override
	State      []byte
	StateBody  []byte
	Free       func(err error)

	// Metrics describe a registered client's training. The coordinator averages those that [measure.Answer.Trim] keeps.
	// With Null they may hold one name, the reason why the client has no update.
	Metrics map[string]float64
	Lists   map[string][]float64 // further metrics, which are summed
	// RowShapes describes the lists that are tables, as in [measure.Answer].
	RowShapes map[string][]int
	// Result and Shares save traffic in the second phase of the rule external, if [Work] asks for them, and never change
	// the job's result. Result says that Grad holds the new parameters that this worker has computed, even with Null.
	// Shares are its copies of other ranks' StateBody.
	Result bool
	Shares [][]byte
	// Packed replaces Grad if it is a packed vector, which only [Worker.BufferIn] returns.
	Packed packed.Vector
}

type chunkState uint8

const (
	unsent chunkState = iota
	inFlight
	safe // staged: credit is back, the bytes are still needed
	done
)

type contribution struct {
	Contribution
	roles    []optim.Role
	tensors  []packed.Vector // by role
	payloads []encodedChunk  // by role and chunk; see [contribution.payload]
	rows     [][]byte        // by chunk: the payload in the role of embeddings
	resets   uint64          // 1 if the error-feedback residual was reset to 0 for this contribution
	client   int             // the federated client; the rank in a job without rounds
	first    uint64          // the step that it was originally computed for
	timeline uint64
	// counted is true if a decision includes the contribution in its step, so that newer parameters contain it.
	counted bool
	prefix  int // the number of values that are final, or allValues
	state   []chunkState
	acked   []uint32 // per chunk: roles known to be staged, one bit each
	sent    []uint64 // per chunk: the sequence number of the last probe before it was sent
	late    bool     // the step committed without it
	left    int
	out     []int // per shard: chunks in flight
	next    []int // per shard: lowest chunk that may be unsent
	windows serverWindows
	since   time.Duration
	wait    time.Duration
	again   time.Duration // when to probe a lagging shard, once; 0 if none lagged, −1 after the probe

	sentBelow int // no lower chunk is unsent
	probes    pushProbes

	tasks    []taskState // by chunk
	screened []screened  // indexed like payloads: what tasks have found in the values
	means    []*buffer   // by role and shard: the shared memory for the means that it carries in its present scope

	pushed pushedState
	claims claims

	masked *maskedUpdate // nil unless it is an update of a secure sum
	scope  scope         // the narrowest in which it was sent; the other ranks of its bundle can use no wider one
}

// Push accepts a contribution and returns the messages to send. The session owns c's slices until it calls c.Free, at
// the latest when Take returns a version later than c.Step. Push fails with ErrNotMine if the rank was moved, or the
// job was rolled back or stopped, since Take returned the work.
func (s *Session) Push(c Contribution, now time.Duration) ([]Out, error) {
	s.beginCall(now)
	if s.timedOut() {
		return nil, s.err
	}
	if s.plan == nil {
		return nil, ErrNotMine
	}
	if x := s.pushes.unfinished(c.Rank); x != nil && x.Step == c.Step {
		return s.advanceUnless(s.pushes.complete(x, c))
	}
	return s.advanceUnless(s.pushes.begin(c, allValues))
}

// advanceUnless returns the messages to send after a push, which has failed if err is not nil.
func (s *Session) advanceUnless(err error) ([]Out, error) {
	if err == nil {
		s.advance()
	}
	return s.outs, err
}

// begin puts c in flight. prefix is the number of its values that are final, or allValues.
func (p *pushes) begin(c Contribution, prefix int) error {
	r := p.ranks.issuedFor(c.Rank, c.Step)
	if r == nil {
		return fmt.Errorf("rank %d, step %d: %w", c.Rank, p.updateCount(c.Step), ErrNotMine)
	}
	if p.stopsBefore(c.Step) { // the stop was decided during the computation
		return fmt.Errorf("rank %d: the job stops before step %d: %w", c.Rank, p.updateCount(c.Step), ErrNotMine)
	}
	if p.pulls.forgetGone() { // check first: the gradient may have been computed on overwritten parameters
		return fmt.Errorf("rank %d, step %d: others have computed it meanwhile: %w", c.Rank, p.updateCount(c.Step), ErrNotMine)
	}
	if c.Grad == nil && len(table.Unpadded(p.plan.Layout.Tensors)) == 0 {
		c.Grad = make([]float32, p.plan.Layout.P)
	}
	first := c.Step
	if !p.ranks.catchUp(&c) {
		r.withdraw()
		return fmt.Errorf("rank %d, step %d: it comes too late: %w", c.Rank, p.updateCount(first), ErrNotMine)
	}
	x := &contribution{Contribution: c, client: p.client(c.Rank), first: first, timeline: p.led.Timeline, prefix: prefix,
		state: make([]chunkState, p.plan.Layout.Chunks()), since: p.now, wait: p.pulls.retryDelay(),
		out: make([]int, len(p.ranges)), next: make([]int, len(p.ranges))}
	x.acked, x.sent = make([]uint32, len(x.state)), make([]uint64, len(x.state))
	x.left = len(x.state)
	x.windows = p.newServerWindows(x.Step)
	for i, rg := range p.ranges {
		x.next[i] = rg.Lo
	}
	if err := p.checkState(&x.Contribution); err != nil {
		return err
	}
	if err := p.validator.check(&x.Contribution); err != nil {
		return err
	}
	if err := p.validator.checkEmbeddings(x); err != nil {
		return err
	}
	if !c.Null {
		p.validator.drops.note(c.Rank, x.Null)
	}
	x.roles = p.plan.Roles(c.Step)
	for _, ro := range x.roles {
		x.tensors = append(x.tensors, x.vector(ro))
	}
	if x.Examples == 0 && !x.Null {
		x.Examples = 1
	}
	if err := p.encoder.drawMasks(x); err != nil {
		return err
	}
	p.buffers.push(&c)
	p.beginClaims(x)
	if p.plan.Push.Feedback() {
		p.encoder.encodeWithFeedback(x)
	}
	if len(p.plan.Tables()) > 0 {
		x.roles = append(slices.Clip(x.roles), role.Embeddings)
	}
	// A step can commit before its prefix is completed, with the chunks of the rank's previous worker. The application's
	// push is then refused, so it has to load the rank's state for the next step.
	r.continueAt(c.Step+1, prefix == allValues)
	r.withdraw()
	p.flight.add(x)
	p.pushedTo = max(p.pushedTo, c.Step+1)
	p.pushedIn = p.led.Timeline
	p.savedIn = ledger.CheckpointID{}
	p.stats.Pushed++
	p.pulls.expireLatest()
	if p.plan.RankState && !p.defersState(x) {
		p.ranks.pushState(r, x)
	}
	return nil
}

// isUnappliedIn reports whether one of the given chunks of c was sent and is not yet applied.
func (c *contribution) isUnappliedIn(chunks layout.Range) bool {
	return slices.ContainsFunc(c.state[chunks.Lo:chunks.Hi], func(x chunkState) bool { return x == inFlight || x == safe })
}

// tensor returns c's tensor for the given role.
func (c *Contribution) tensor(role optim.Role) []float32 {
	if role == optim.Grad {
		return c.Grad
	}
	return c.Extra[role]
}

// Unsendable ends the session because the message o can never be sent, for example because it exceeds the broker's size
// limit. It returns a report for the coordinator, which halts the job, since any other worker would fail the same way.
func (s *Session) Unsendable(o *Out, why error) []Out {
	if s.err != nil {
		return nil
	}
	rank, step := int(o.H.Rank), o.H.Step
	s.err = fmt.Errorf("rank %d, step %d: %w", rank, s.updateCount(step), why)
	s.beginCall(s.now)
	s.validator.haltJob(rank, step, wire.ErrTooLarge, fmt.Sprintf("worker %s, %v", s.cfg.Worker, s.err))
	return s.outs
}

// Flushed reports whether all pushed contributions have reached the job's durability level (applied, or in a recorded
// checkpoint) or were discarded. The error reports a discarded one, once: it is a *Rewound, or ErrNotMine with the rank
// and step.
func (s *Session) Flushed() (bool, error) { return s.pushes.takeOutcome() }
