package pieces

import (
	"bytes"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

const retry = 100 * time.Millisecond

func randomValue(r *rand.Rand, n int) Value {
	data := make([]byte, n)
	for i := range data {
		data[i] = byte(r.Uint32())
	}
	return NewValue(data)
}

// link connects a receiver with the holder of values. It delivers one reply for each step of time.
type link struct {
	values    []Value
	receiver  *Receiver[int]
	queue     []keyedReply
	now       time.Duration
	lose      func() bool
	pieces    int // sent by the holder
	lost      int // of those
	mostQueue int // the most pieces that were in the queue
	arrived   map[int]Value
}

type keyedReply struct {
	key int
	Reply
}

func newLink(cfg Config, values ...Value) *link {
	l := &link{values: values, receiver: NewReceiver[int](cfg), lose: func() bool { return false }, arrived: map[int]Value{}}
	for key, v := range values {
		l.receiver.Begin(key, v.Ref, make([]byte, v.Ref.Len), 0)
	}
	return l
}

func (l *link) request() {
	for _, q := range l.receiver.Requests(l.now) {
		reply, ok := l.values[q.Key].Answer(q.Request)
		if !ok || l.lose() {
			continue
		}
		l.pieces += min(1, len(reply.Data))
		if l.lose() {
			l.lost += min(1, len(reply.Data))
			continue
		}
		l.queue = append(l.queue, keyedReply{q.Key, reply})
	}
	queued := 0
	for _, x := range l.queue {
		queued += min(1, len(x.Data))
	}
	l.mostQueue = max(l.mostQueue, queued)
}

// run transfers all values. A piece takes the time perPiece, and disturb may change the queue before each delivery.
func (l *link) run(t *testing.T, perPiece time.Duration, disturb func()) {
	t.Helper()
	for steps := 0; l.receiver.Len() > 0; steps++ {
		if steps > 100_000 {
			t.Fatal("the transfers do not end")
		}
		l.request()
		for end := l.now + perPiece; l.now < end && (len(l.queue) == 0 || len(l.queue[0].Data) > 0); l.request() {
			l.now += min(perPiece, retry/2)
		}
		if disturb(); len(l.queue) > 0 {
			x := l.queue[0]
			l.queue = l.queue[1:]
			if v, outcome := l.receiver.Take(x.key, x.Reply, l.now); outcome == Complete {
				l.arrived[x.key] = v
			}
		}
	}
	for key, want := range l.values {
		if got := l.arrived[key]; got.Ref != want.Ref || !bytes.Equal(got.Data, want.Data) {
			t.Fatalf("value %d has not arrived intact", key)
		}
	}
}

func TestChecksum(t *testing.T) {
	if got, want := NewValue([]byte("123456789")).Ref, (Ref{9, 0xe3069283_cbf43926}); got != want {
		t.Errorf("got %x, want the check values of CRC-32C and CRC-32, %x", got, want)
	}
	v := randomValue(rand.New(rand.NewPCG(1, 1)), 2*Len+5)
	if want := uint64(crc32.Checksum(v.Data, castagnoli))<<32 | uint64(crc32.ChecksumIEEE(v.Data)); v.Ref.Sum != want {
		t.Errorf("got %x for several blocks, want %x", v.Ref.Sum, want)
	}
	if got := NewValue(nil).Ref; got != (Ref{}) {
		t.Errorf("got %x for the empty value", got)
	}
}

// TestEachPieceOnce checks that a link which keeps the order carries no piece twice, however slow and lossy it is, and
// that the windows hold.
func TestEachPieceOnce(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 2))
		cfg := Config{PieceLen: 1 + r.IntN(20), Total: 1 + r.IntN(40), Retry: retry}
		var values []Value
		want := 0
		for range 1 + r.IntN(6) {
			values = append(values, randomValue(r, 1+r.IntN(300)))
			want += (len(values[len(values)-1].Data) + cfg.PieceLen - 1) / cfg.PieceLen
		}
		l := newLink(cfg, values...)
		loss := []float64{0, 0.05, 0.4}[seed%3]
		l.lose = func() bool { return r.Float64() < loss }
		l.run(t, []time.Duration{retry / 10, 5 * retry}[seed%2], func() {})
		if l.pieces-l.lost != want {
			t.Fatalf("seed %d: the link has carried %d pieces, want %d", seed, l.pieces-l.lost, want)
		}
		if most := min(cfg.Total, Window*len(values)); l.mostQueue > most {
			t.Fatalf("seed %d: %d pieces were in flight, want at most %d", seed, l.mostQueue, most)
		}
	}
}

func TestReorderedAndDuplicated(t *testing.T) {
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 3))
		l := newLink(Config{PieceLen: 1 + r.IntN(9), Retry: retry}, randomValue(r, 200), randomValue(r, 77))
		l.lose = func() bool { return r.IntN(10) == 0 }
		l.run(t, retry/3, func() {
			if len(l.queue) > 0 && r.IntN(4) == 0 {
				l.queue = append(l.queue, l.queue[0])
			}
			r.Shuffle(len(l.queue), func(i, j int) { l.queue[i], l.queue[j] = l.queue[j], l.queue[i] })
		})
	}
}

func TestFastLinkNeedsNoProbe(t *testing.T) {
	l := newLink(Config{PieceLen: 1, Total: 2, Retry: retry}, slices.Repeat([]Value{NewValue(make([]byte, 100))}, 5)...)
	l.run(t, retry/10, func() {})
	if l.receiver.probes != 0 {
		t.Errorf("%d probes, although transfers only waited for the total window", l.receiver.probes)
	}
}

func TestProbesBackOff(t *testing.T) {
	r, v := NewReceiver[int](Config{Retry: retry}), NewValue([]byte("x"))
	r.Begin(0, v.Ref, make([]byte, 1), 0)
	r.Requests(0)
	var times []int
	for i := range 70 {
		if len(r.Requests(time.Duration(i)*retry)) > 0 {
			times = append(times, i)
		}
	}
	if want := []int{1, 3, 7, 15, 31, 47, 63}; !slices.Equal(times, want) {
		t.Errorf("probes at %v, want %v", times, want)
	}
	if p, _ := r.Progress(0); p.Unanswered != len(times) {
		t.Errorf("%d unanswered probes, want %d", p.Unanswered, len(times))
	}
	if r.ProbeNow(); len(r.Requests(70*retry)) != 1 {
		t.Error("no probe after ProbeNow")
	}
}

func TestChangedValue(t *testing.T) {
	r, v := NewReceiver[int](Config{PieceLen: 2}), NewValue([]byte("abcd"))
	r.Begin(0, v.Ref, make([]byte, 4), 0)
	v.Data[3]++
	var outcome Outcome
	for _, q := range r.Requests(0)[:2] {
		reply, _ := v.Answer(q.Request)
		_, outcome = r.Take(0, reply, 0)
	}
	if outcome != Mismatch || r.Len() != 0 {
		t.Errorf("outcome %d with %d transfers left, want a mismatch and none", outcome, r.Len())
	}
}

func TestBadMessages(t *testing.T) {
	v, other := NewValue([]byte("abcde")), NewValue([]byte("edcba"))
	for _, q := range []Request{{Ref: other.Ref, Len: 1}, {Ref: other.Ref, Probe: 1}, {Ref: v.Ref}, {Ref: v.Ref, At: 5, Len: 1},
		{Ref: v.Ref, At: 4, Len: 2}, {Ref: v.Ref, At: math.MaxUint64, Len: 2}} {
		if _, ok := v.Answer(q); ok {
			t.Errorf("%+v was answered", q)
		}
	}
	r := NewReceiver[int](Config{PieceLen: 2})
	r.Begin(0, v.Ref, make([]byte, 5), 0)
	r.Requests(0)
	for _, x := range []Reply{{Ref: other.Ref, Data: []byte("ed")}, {Ref: v.Ref, At: 1, Data: []byte("bc")}, {Ref: v.Ref, Data: []byte("abc")},
		{Ref: v.Ref, At: 4, Data: []byte("ef")}, {Ref: v.Ref, At: math.MaxUint64, Data: []byte("a")}, {Ref: v.Ref}} {
		r.Take(0, x, 0)
		if p, _ := r.Progress(0); p.Received != 0 {
			t.Fatalf("%+v was taken", x)
		}
	}
}
