package admin

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"tributary/checkpoint"
	"tributary/internal/bubble"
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
	for takes, want := range map[time.Duration]int{4 * time.Second: 1, 50 * time.Millisecond: sendPieces} {
		bubble.Test(t, func(t *testing.T) {
			var mu sync.Mutex
			var underWay, most int
			count := func(n int) {
				mu.Lock()
				defer mu.Unlock()
				underWay += n
				most = max(most, underWay)
			}
			f := First{Params: Values(make([]float32, p.Layout.P)), Ask: func(_ context.Context, _, _ string, request []byte, out any) error {
				if sealed, ok := out.(*PartSealed); ok {
					sealed.Whole = true
				} else if out == nil {
					count(1)
					<-time.After(takes * time.Duration(len(request)) / checkpoint.PieceLen)
					count(-1)
				}
				return nil
			}}
			if err := f.send(t.Context(), rec, p); err != nil || most != want {
				t.Errorf("a piece takes %v: %d at a time, want %d: %v", takes, most, want, err)
			}
		})
	}
}
