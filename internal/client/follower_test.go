package client

import (
	"slices"
	"testing"
	"time"

	"tributary/comm/wire"
)

// followed is a job with publish on real shards, and a follower of it.
type followed struct {
	*rig
	follower *Follower
}

func newFollowed(t *testing.T) followed {
	s := tableJob("sgd")
	s.Embeddings, s.Publish, s.Shards, s.Chunk = nil, true, 2, 512
	s.Model.Tensors[0].Shape = []int{4, 512}
	r := newRig(t, s, 1)
	f := followed{r, NewFollower(r.pipe, "follower", 1000)}
	f.follower.led.State = r.led
	f.follower.Handle(wire.NewMessage(wire.Header{Kind: wire.News, Job: testJob}, nil, nil), r.now)
	return f
}

// trainTo changes a few parameters of each chunk in every step, and returns version v in bfloat16.
func (f followed) trainTo(v uint64) []uint16 {
	f.train(v, func(_ *Session, work *Work, _ int) Contribution {
		grad := make([]float32, len(work.Params))
		for i := int(work.Step); i < len(grad); i += 100 {
			grad[i] = 1
		}
		return Contribution{Grad: grad}
	})
	work, _ := f.take(f.sessions[0])
	halves := make([]uint16, len(work.Params))
	wire.ToHalf(halves, work.Params)
	return halves
}

// update runs one update. disturb may change the first reply with values, and returns how often it arrives.
func (f followed) update(disturb func(payload []byte) (copies int)) Published {
	f.t.Helper()
	queue := slices.Clone(f.follower.Begin(f.now))
	for range 5 {
		for ; len(queue) > 0; queue = queue[1:] {
			if queue[0].Shard < 0 {
				continue
			}
			request := wire.NewMessage(queue[0].H, nil, nil)
			for _, o := range slices.Clone(f.shards[queue[0].Shard].Handle(request, f.now)) {
				copies := 1
				if disturb != nil && len(o.Tail) > 0 {
					copies = disturb(o.Tail)
					disturb = nil
				}
				for range copies {
					queue = append(queue, f.follower.Handle(wire.NewMessage(o.H, o.Tail, nil), f.now)...)
				}
			}
		}
		if p, done, err := f.follower.Result(f.now); err != nil {
			f.t.Fatal(err)
		} else if done {
			return p
		}
		f.now += time.Second
		queue = slices.Clone(f.follower.Tick(f.now))
	}
	f.t.Fatalf("the update does not end: %s", f.follower.Waiting())
	return Published{}
}

func TestFollowerIsExactDespiteTheNetwork(t *testing.T) {
	for name, disturb := range map[string]func([]byte) int{
		"lost":     func([]byte) int { return 0 },
		"repeated": func([]byte) int { return 2 },
		"damaged": func(payload []byte) int {
			payload[len(payload)-1] ^= 1
			return 1
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFollowed(t)
			for _, v := range []uint64{1, 3} { // The first update has whole chunks, and the second has deltas.
				want := f.trainTo(v)
				got := f.update(disturb)
				if got.Step != v || !got.Changed || got.Ended || !slices.Equal(got.Params, want) {
					t.Errorf("the update to version %d has other values, or the step %d", v, got.Step)
				}
				if small := got.Bytes < len(want); small != (v == 3) {
					t.Errorf("version %d took %d bytes for %d parameters", v, got.Bytes, len(want))
				}
			}
			if got := f.update(nil); got.Changed || got.Bytes != 0 {
				t.Errorf("an update without a step took %d bytes, and reports a change", got.Bytes)
			}
		})
	}
}

func TestFollowerNeverMixesVersions(t *testing.T) {
	f := newFollowed(t)
	versions := map[uint64][]uint16{}
	got := f.update(func([]byte) int {
		for v := range uint64(4) {
			versions[v] = f.trainTo(v)
		}
		return 1
	})
	if got.Step == 0 || !slices.Equal(got.Params, versions[got.Step]) {
		t.Errorf("the job advanced during the read, and the result is not version %d", got.Step)
	}
}

func TestFollowerGoesBackWithTheJob(t *testing.T) {
	f := newFollowed(t)
	want := f.trainTo(0)
	f.trainTo(2)
	f.update(nil)
	f.begin(3, 0)
	f.follower.led.State = f.led
	f.follower.Handle(wire.NewMessage(wire.Header{Kind: wire.News, Job: testJob}, nil, nil), f.now)
	if got := f.update(nil); got.Step != 0 || got.Timeline != 2 || !slices.Equal(got.Params, want) {
		t.Errorf("got step %d of timeline %d, want the initial values in timeline 2", got.Step, got.Timeline)
	}
}
