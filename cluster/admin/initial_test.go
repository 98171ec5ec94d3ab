package admin

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"tributary/checkpoint"
	"tributary/internal/test/bubble"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
)

// A slow uplink carries one piece of the first parameters at a time, a fast one many. The file of each shard ends with a
// piece of a few bytes.
func TestFirstFollowsTheLink(t *testing.T) {
	s, err := jobfile.Parse([]byte("{model: {kind: tensors, tensors: [{name: w, shape: [3145728]}]}, data: {name: none}, shards: 6}"))
	if err != nil {
		t.Fatal(err)
	}
	rec := job.NewRecord(s, nil)
	p, err := plan.Compile(rec)
	if err != nil {
		t.Fatal(err)
	}
	rec.Owners = slices.Repeat([]string{"ps-1"}, p.Shards)
	for takes, wantMany := range map[time.Duration]bool{4 * time.Second: false, 50 * time.Millisecond: true} {
		bubble.Test(t, func(t *testing.T) {
			var mu sync.Mutex
			var arrival time.Time // of the latest piece, which a probe does not overtake
			var underWay, most int
			count := func(n int, takes time.Duration) (queue time.Duration) {
				mu.Lock()
				defer mu.Unlock()
				underWay += n
				most = max(most, underWay)
				queue = max(takes, time.Until(arrival))
				arrival = time.Now().Add(queue)
				return queue
			}
			f := First{Params: Values(make([]float32, p.Layout.P)), Ask: func(_ context.Context, _, _ string, request []byte, out any) error {
				if sealed, ok := out.(*PartSealed); ok {
					sealed.Whole = true
				} else if out == nil {
					n := len(request) / checkpoint.PieceLen
					<-time.After(count(n, takes*time.Duration(len(request))/checkpoint.PieceLen))
					count(-n, 0)
				}
				return nil
			}}
			if err := f.send(t.Context(), rec, p); err != nil || wantMany && most < 8 || !wantMany && most != 1 {
				t.Errorf("a piece takes %v: %d at a time: %v", takes, most, err)
			}
		})
	}
}
