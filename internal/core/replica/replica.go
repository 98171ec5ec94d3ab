// Package replica keeps a shard on two servers. A [Replica] wraps a [shard.Shard] as its primary, as its backup, or as
// its only owner. Like the shard it is a pure state machine, so the fault simulation runs exactly this code.
//
// A shard is deterministic, so the primary replicates its inputs. It numbers each input and sends it to the backup, and
// it passes the input to its own shard only after the backup has acknowledged it. The backup passes the same inputs to a
// second shard and performs only the disk outputs. Everything that the primary has sent therefore follows from inputs
// that the backup holds.
//
// With [Config.Aggregates] the stream carries only the headers of pushes, and one aggregate for each chunk and step. The
// backup then also sends the new parameters to the workers on its machine.
//
// A driver calls the methods that a shard has too, and performs their outputs. In addition it calls [Replica.Step]
// while [Replica.Ready] is true, and [Replica.Decided] when its server has learned a decision.
package replica

import (
	"cmp"
	"math"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/snapshot"
	"tributary/shard"
)

// Config is the read-only configuration of a replica.
type Config struct {
	// Shard configures the shard. The two replicas may differ in Secret, Buffer, Alloc, AllocState and Clock, and must
	// agree in all other fields. Both use the primary's Secret and the smaller Buffer.
	Shard shard.Config
	Self  ledger.Server // the server that runs this replica
	Limits
	// Aggregates makes a primary stream aggregates in place of the ranks' values, if all servers of the timeline can take
	// them; see [protocol.Plan.StreamAggregates].
	Aggregates bool
	// Near, if set, reports whether a worker reads this server's memory. With Aggregates, a backup serves such workers.
	Near func(worker string) bool
	// Handled, if set, receives all outputs of the shard for each input, including those that a backup does not
	// perform. Both replicas give an input the same number n. It is 0 for an input that was never in the stream.
	Handled func(n uint64, outs []shard.Out)
}

// Limits bounds the stream. A zero field selects its default. Both replicas must have the same limits.
type Limits struct {
	// Bytes and Inputs bound the inputs that wait for the shard: those of the primary, and the backup's backlog.
	Bytes, Inputs int
	Inline        int // A payload of up to this many bytes travels in the frame of its input.
	Piece         int // A larger one follows in frames of up to this many bytes.
}

// QueueBytes is the default of [Limits.Bytes].
const QueueBytes = protocol.StreamQueueBytes

func (l Limits) orDefault() Limits {
	return Limits{cmp.Or(l.Bytes, QueueBytes), cmp.Or(l.Inputs, 512), cmp.Or(l.Inline, 16<<10), cmp.Or(l.Piece, 4<<20)}
}

// ToPeer is the kind of an output that the driver must send to the shard's other replica, on the node that
// [shard.Out.Worker] names. If Stays is set, Tail does not change before the backup has received it, and need not be
// copied.
const ToPeer shard.OutKind = 0x80

// Withdraw is the kind of an output that tells the driver to remove its file of checkpoint [shard.Out.Cut] before the
// next write, because the other replica could not write its own. The shard may later save other contents under the same
// name, in a stop in place, and no copy of the first file may exist then.
const Withdraw shard.OutKind = 0x81

// Role is the part that a replica plays.
type Role uint8

// The roles.
const (
	Alone   Role = iota // It owns a shard that has no backup.
	Primary             // It owns a shard that has a backup.
	Backup              // It follows the primary.
	Retired             // A decision has replaced or removed it, and it does nothing.
)

// String returns the role's name.
func (r Role) String() string { return [...]string{"alone", "primary", "backup", "retired"}[r] }

// Stats holds the counters of a replica's stream.
type Stats struct {
	Inputs  uint64 `json:"inputs"`        // inputs that the primary has sent, or the backup has accepted
	Bytes   uint64 `json:"bytes"`         // their size
	Resent  uint64 `json:"resent"`        // frames that the primary has sent again
	Damaged uint64 `json:"damaged"`       // frames that the backup has discarded for their checksum or length
	Refused uint64 `json:"refused"`       // stream messages from a worker, another server or another epoch
	Dropped uint64 `json:"dropped"`       // messages for the shard that arrived while the queue was full
	Queued  uint64 `json:"queued_bytes"`  // current size of the inputs that wait for the shard
	Stalled uint64 `json:"stalled_nanos"` // how long the primary has now been waiting for an acknowledgement
	// Aggregates counts the inputs of the primary that have replaced the ranks' values of a chunk.
	Aggregates uint64 `json:"aggregates,omitempty"`
}

// Replica is one replica of a shard. The outputs of a method are valid until the next call of any method that returns
// outputs. It must be used by only one goroutine.
type Replica struct {
	cfg      Config
	sh       *shard.Shard
	role     Role   // A promoted backup keeps the role Backup until it has handled its backlog.
	peer     string // the node of the other replica; it stays set after that replica is gone
	timeline uint64
	epoch    uint64 // the current epoch; the stream keeps cfg.Shard.Epoch
	known    uint64 // number of the latest decision that the server has passed in

	// unstarted is the state to start from, while the primary of a private job waits for the backup's public key.
	unstarted *ledger.State
	// aggregates is true if the stream carries aggregates in place of the ranks' values.
	aggregates bool
	readers    readers
	queue      queue
	send       sender
	recv       receiver
	disk       disk
	buffer     int64         // the checkpoint buffer that the current input allows
	offset     time.Duration // the shard's clock, which is the first primary's, minus the driver's
	stats      Stats
	outs       []shard.Out
}

// New returns the replica that the ledger state led assigns to the server cfg.Self. Call [Replica.Start] next.
func New(cfg Config, led *ledger.State) *Replica {
	cfg.Limits = cfg.Limits.orDefault()
	r := &Replica{cfg: cfg, timeline: led.Timeline, epoch: cfg.Shard.Epoch, known: led.N}
	r.send.buffer, r.recv.held = math.MaxInt64, map[uint64]*wire.Message{}
	own := cfg.Shard
	if backup, ok := led.Backup(own.ID); ok {
		if r.role, r.peer = Primary, backup.Node; backup == cfg.Self {
			r.role, r.peer = Backup, led.Owner(own.ID).Node
		}
		r.aggregates = cfg.Aggregates
		own.Buffer = func() int64 { return r.buffer }
	}
	r.sh = shard.New(own)
	if r.peer != "" {
		r.sh.ShowProgress(0, 0) // The first tick brings the primary's progress.
	}
	return r
}

// Shard returns the wrapped shard, for reading its state. The caller must pass it no input.
func (r *Replica) Shard() *shard.Shard { return r.sh }

// Role returns the replica's role. A promoted backup is Alone at once, although it may still have a backlog.
func (r *Replica) Role() Role {
	if r.role == Backup && r.promoted() {
		return Alone
	}
	return r.role
}

func (r *Replica) promoted() bool { return r.epoch != r.cfg.Shard.Epoch }

// Epoch returns the replica's current epoch.
func (r *Replica) Epoch() uint64 { return r.epoch }

// Peer returns the node of the other replica, or "" if there has never been one.
func (r *Replica) Peer() string { return r.peer }

// Stats returns a snapshot of the stream's counters.
func (r *Replica) Stats() Stats {
	s := r.stats
	s.Queued, s.Stalled = uint64(r.queue.bytes+r.recv.bytes), uint64(r.send.stalled)
	return s
}

// Start starts the shard from the ledger state led. A backup starts from the state that its primary sends.
func (r *Replica) Start(led *ledger.State, now time.Duration) []shard.Out {
	r.outs = r.outs[:0]
	switch {
	case r.role == Backup:
		r.acknowledge()
	case r.role == Primary && r.private():
		state := *led
		r.unstarted = &state
	default:
		return r.submit(r.recordInput(led), now)
	}
	return r.outs
}

// Reopen starts the shard to serve the model of a finished job, which has no backups; see [shard.Shard.Reopen].
func (r *Replica) Reopen(led *ledger.State, now time.Duration) []shard.Out {
	return r.handled(0, r.sh.Reopen(led, now))
}

// recordInput returns the input that brings a shard's ledger to the state led.
func (r *Replica) recordInput(led *ledger.State) input {
	rec := ledger.Record{State: *led}
	return input{kind: message, msg: wire.NewMessage(wire.Header{Kind: wire.News, Job: r.cfg.Shard.Job, Seq: led.N}, rec.Encode(), nil)}
}

// Handle processes a message for the shard, or one of the stream, and takes ownership of it. A message for the shard
// is dropped if the replica is a backup or is [Replica.Full].
func (r *Replica) Handle(m *wire.Message, now time.Duration) []shard.Out {
	r.outs = r.outs[:0]
	switch role := r.Role(); {
	case m.Kind == wire.Input && role == Backup && r.fromPeer(m):
		r.receive(m, now)
		return r.outs
	case m.Kind == wire.Received && role == Primary && r.fromPeer(m):
		r.acknowledged(m, now)
	case m.Kind == wire.Input || m.Kind == wire.Received:
		r.stats.Refused++
	case role == Backup || role == Retired:
	case role == Primary && r.sh.IsOldNews(m):
	case r.Full():
		r.stats.Dropped++
	default:
		return r.submit(input{kind: message, msg: m}, now)
	}
	m.Release()
	return r.outs
}

// fromPeer reports whether the stream message m comes from the shard's other replica.
func (r *Replica) fromPeer(m *wire.Message) bool {
	c := &r.cfg.Shard
	return m.Job == c.Job && m.Submission == c.Submission && m.Timeline == r.timeline && int(m.Shard) == c.ID &&
		m.Epoch == c.Epoch && m.Worker == r.peer
}

// header returns the header of a stream message.
func (r *Replica) header(kind wire.Kind) wire.Header {
	c := &r.cfg.Shard
	return wire.Header{Kind: kind, Job: c.Job, Submission: c.Submission, Timeline: r.timeline, Shard: uint32(c.ID), Epoch: c.Epoch, Worker: r.cfg.Self.Node}
}

// Tick performs the periodic work of the shard and of the stream. The driver should call it about every 50 ms.
func (r *Replica) Tick(now time.Duration) []shard.Out {
	r.outs = r.outs[:0]
	switch r.Role() {
	case Backup:
		r.offerReaders()
		return nil
	case Retired:
		return nil
	case Primary:
		if r.watch(now); r.send.tick > r.send.acked || r.unstarted != nil { // One unacknowledged tick is enough.
			r.probeIfStalled()
			return r.outs
		}
		// The answer to a tick also repeats the result of the backup's disk work.
		if r.grantReaders(now); !r.disk.open && !r.sh.NeedsTick(now+r.offset) {
			r.probeIfStalled()
			return r.outs
		}
	}
	in := input{kind: tick}
	in.x, in.y = r.sh.LoadProgress()
	return r.submit(in, now)
}

// Unsendable halts the shard because the driver can never send one of its messages; see [shard.Shard.Unsendable].
func (r *Replica) Unsendable(why error, now time.Duration) []shard.Out {
	r.outs = r.outs[:0]
	if role := r.Role(); role == Backup || role == Retired {
		return nil
	}
	return r.submit(input{kind: unsendable, text: why.Error()}, now)
}

// Decided tells the replica the ledger state that its server has reached. The replica acts on a decision that promotes
// it, removes its backup or replaces it. It must do so outside the stream, which has then stopped. The shard itself
// receives decisions only as inputs.
func (r *Replica) Decided(led *ledger.State, now time.Duration) []shard.Out {
	r.outs = r.outs[:0]
	if led.N <= r.known || r.role == Retired {
		return nil
	}
	r.known = led.N
	k := r.cfg.Shard.ID
	backup, hasBackup := led.Backup(k)
	switch role := r.Role(); {
	case role == Backup && led.Timeline == r.timeline && led.Owner(k) == r.cfg.Self:
		r.promote(led, now)
	case k >= len(led.Epochs) || led.Epochs[k] != r.epoch || role == Backup && backup != r.cfg.Self:
		r.retire()
	case role == Primary && !hasBackup:
		return r.continueAlone(now)
	}
	return r.outs
}

// promote makes a backup the owner. It acknowledges nothing from now on, which fences the old primary. The shard
// changes its epoch after the backlog, and then catches up with the decisions.
func (r *Replica) promote(led *ledger.State, now time.Duration) {
	r.epoch = led.Epochs[r.cfg.Shard.ID]
	r.recv.release()
	r.submit(input{kind: promotion}, now)
	r.submit(r.recordInput(led), now)
}

// continueAlone ends the stream of a primary. Its queued inputs no longer need an acknowledgement, and it
// serves all workers itself.
func (r *Replica) continueAlone(now time.Duration) []shard.Out {
	r.role, r.send = Alone, sender{buffer: math.MaxInt64}
	r.announceReaders(wire.LocalReaders{}, now)
	if led := r.unstarted; led != nil {
		r.unstarted = nil
		return r.submit(r.recordInput(led), now)
	}
	return r.joinDisks(now)
}

// HandOver returns the state from which other replicas continue the shard with the given step; see
// [shard.Shard.Sections]. The caller may then only close the replica.
func (r *Replica) HandOver(step uint64, now time.Duration) []snapshot.Section {
	for r.Ready() { // A backup holds all inputs that have led its primary to that step, but may not have handled them.
		r.Step(now)
	}
	return r.sh.Sections(step)
}

func (r *Replica) retire() {
	r.role, r.send, r.disk = Retired, sender{}, disk{}
	r.recv.release()
	r.queue.release()
}

// Close releases the messages that the replica and its shard hold. The replica must not be used afterwards.
func (r *Replica) Close() {
	r.retire()
	r.sh.Close()
}

// Full reports whether the replica has no room for another message for the shard. A driver should then hold such
// messages back, but must still pass in those of the stream.
func (r *Replica) Full() bool {
	return r.queue.bytes >= r.cfg.Bytes || r.queue.len() >= r.cfg.Inputs || r.unstarted != nil
}

// Quiet reports whether the stream needs no ticks, so that they may stop while the job is idle.
func (r *Replica) Quiet() bool {
	return r.role != Primary || r.queue.len() == 0 && r.unstarted == nil && !r.disk.open
}
