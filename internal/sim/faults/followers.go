package faults

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/internal/client"
	"tributary/optim"
)

// Followers describes a schedule's followers: processes that track the parameters of a job with publish: true.
type Followers struct {
	Count    int
	LogBytes int           // size limit of a chunk's delta log; the chunks here are too small for the default
	Rest     time.Duration // the longest pause of a follower between two fetches of the parameters
	Crash    time.Duration // mean time between two crashes of a follower
	Damage   float64       // chance that a reply is truncated or has a flipped bit
}

// drawFollowers adds followers to half of the plans whose jobs are valid with publish: true.
func (p *Plan) drawFollowers(d *dice) {
	s := p.record().Spec
	if s.Publish = true; !d.chance(0.5) || s.Validate() != nil {
		return
	}
	p.Followers = Followers{Count: d.pick(1, 2), LogBytes: []int{0, 300, 5000, 5000}[d.pick(0, 3)],
		Rest: []time.Duration{50 * time.Millisecond, time.Second}[d.pick(0, 1)], Damage: 0.03 * float64(d.pick(0, 1))}
	if d.chance(0.4) {
		p.Followers.Crash = d.seconds(1, 8)
	}
}

// follower is one process that follows the job.
type follower struct {
	proc
	machine  *client.Follower
	updating bool
	inbox    []*wire.Message // the last few messages that arrived while updating was false
	last     client.Published
}

// followAudit compares the versions that followers report with those that shards have sent to workers.
type followAudit struct {
	sent     map[published]uint32 // the checksum of each chunk version sent to workers, after rounding to bfloat16
	reported []followedChunk
}

type followedChunk struct {
	published
	sum uint32
	by  string // "follower" or "shard"
}

// beginFollowers starts the followers at random times, and schedules their crashes, pauses and partitions.
func (w *world) beginFollowers() {
	w.followers, w.followed.sent = make([]*follower, w.plan.Followers.Count), map[published]uint32{}
	for i := range w.followers {
		start := func() {
			if old := w.followers[i]; old != nil {
				old.die()
			}
			x := &follower{proc: w.newProc(fmt.Sprintf("watcher-%d", i+1))}
			x.machine, w.followers[i] = client.NewFollower(w.pipe, x.name, uint64(w.intn(1<<30))<<24), x
			x.after(w.between(0, 2*time.Second), x.tick)
		}
		start()
		w.every(w.plan.Followers.Crash, start)
		w.every(w.plan.Faults.Partition, func() { w.disturb(&w.followers[i].proc, true) })
		w.every(w.plan.Faults.Pause, func() { w.disturb(&w.followers[i].proc, false) })
	}
}

// toFollowers sends a message to the named follower, or to all if name is empty.
func (p *proc) toFollowers(name string, h *wire.Header, tail []byte) {
	for i, x := range p.w.followers {
		if name == "" || name == x.name {
			p.send(x.name, h, tail, false, func(m *wire.Message) { p.w.followers[i].hear(m, p.w.followers[i].handle) })
		}
	}
}

func (x *follower) tick() {
	wait := workerTick
	if x.updating {
		x.do(x.machine.Tick(x.clock()))
	} else {
		inbox := x.inbox
		x.updating, x.inbox = true, nil
		x.do(x.machine.Begin(x.clock()))
		for _, m := range inbox {
			x.handle(m)
		}
	}
	if x.w.chance(0.3) {
		wait = x.w.between(0, x.w.plan.Followers.Rest)
	}
	x.after(wait, x.tick)
}

func (x *follower) handle(m *wire.Message) {
	if !x.updating {
		x.inbox = append(x.inbox[max(0, len(x.inbox)-8):], m)
		return
	}
	if m.Kind == wire.Delta && len(m.Tail) > 0 && x.w.bad(x.w.plan.Followers.Damage) {
		m.Tail = slices.Clone(m.Tail[:len(m.Tail)-x.w.intn(2)])
		m.Tail[x.w.intn(len(m.Tail))] ^= 1 << x.w.intn(8)
	}
	x.do(x.machine.Handle(m, x.clock()))
}

// do sends the follower's messages. Once the follower has fetched a version, do records it for auditFollowers.
func (x *follower) do(outs []client.Out) {
	w := x.w
	for i := range outs {
		if o := &outs[i]; o.Shard < 0 {
			x.toCoord(&o.H, nil)
		} else {
			x.toShard(o.Shard, &o.H, nil)
		}
	}
	p, done, err := x.machine.Result(x.clock())
	var slow *client.SlowLinkError
	if x.updating = !done; !done || errors.Is(err, client.ErrHalted) || errors.As(err, &slow) {
		return
	}
	if err != nil || p.Timeline == x.last.Timeline && p.Step < x.last.Step {
		w.fail("%s reports version %d after %d in one timeline: %v", x.name, p.Step, x.last.Step, err)
		return
	}
	version := p.Step / max(1, w.plan.Stride) * w.plan.Phases
	for c := 0; c < w.layout.Chunks() && (p.Changed || p.Timeline != x.last.Timeline); c++ {
		r := w.layout.Chunk(c)
		w.followed.reported = append(w.followed.reported, followedChunk{published{p.Timeline, uint32(c), version}, wire.Checksum(wire.BytesHalf(p.Params[r.Lo:r.Hi])), "follower"})
	}
	x.last = p
}

// noteSent records the checksums in a shard's outgoing message for auditFollowers. For a delta, that is the checksum
// that the shard tells the follower. For parameters sent to workers, it is the checksum of their values in bfloat16.
// Parameters sent in float16 are skipped, because rounding them again may give other values.
func (w *world) noteSent(h *wire.Header, tail []byte) {
	if u := wire.ChunkUpdateOf(h); h.Kind == wire.Delta && h.Code == wire.OK && h.Probe == 0 {
		w.followed.reported = append(w.followed.reported, followedChunk{published{h.Timeline, h.Chunk, u.Version}, u.Checksum, "shard"})
	}
	if len(w.followers) > 0 && h.Kind == wire.Params && h.Point == optim.Train && h.Role != role.Residual && h.Encoding != wire.F16 {
		x := make([]float32, h.Count)
		h.Encoding.Decode(x, tail, len(x), 0)
		w.followed.sent[published{h.Timeline, h.Chunk, h.Step}] = wire.Checksum(wire.BF16.Append(nil, x, nil))
	}
}

// auditFollowers checks that every version that a follower has reported has the values that workers got. It runs at the
// end of the simulation, because a follower may get a version before any worker does.
func (w *world) auditFollowers() {
	for _, got := range w.followed.reported {
		want, ok := w.followed.sent[got.published]
		if g := w.audit.golden; !ok && g != nil && g.cuts[got.version] != nil {
			r := w.layout.Chunk(int(got.chunk))
			want, ok = wire.Checksum(wire.BF16.Append(nil, g.cuts[got.version].f32["params"][r.Lo:r.Hi], nil)), true
		}
		if ok && got.by == "follower" {
			w.counts.Followed++
		}
		if ok && want != got.sum {
			w.fail("a %s reported version %d of timeline %d with other values in chunk %d", got.by, got.version, got.timeline, got.chunk)
		}
	}
}

// followersEnded reports whether every follower has the final version and knows that the job has ended. It also returns
// true if the job has halted or a shard is not running, because the simulation does not reload an ended job's shards.
func (w *world) followersEnded() bool {
	led, serving := &w.auth.led, 0
	for _, s := range w.processes() {
		for k, r := range s.shards[:len(led.Epochs)] {
			if r != nil && s.self == led.Owner(k) && r.Shard().Ledger().Timeline == led.Timeline {
				serving++
			}
		}
	}
	return serving < max(1, len(led.Epochs)) || led.Halted || !slices.ContainsFunc(w.followers, func(x *follower) bool {
		return !x.last.Ended || x.last.Step != w.pipe.Progress(led.Newest().Step)
	})
}
