package node_test

import (
	"context"
	"errors"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/server/ctl"
)

// Large initial parameters bypass the broker on their way to a server whose folder the submitter can reach, and no
// draft stays behind.
func TestFirstOnTheServersHost(t *testing.T) {
	s := newStockCluster(t)
	s.direct = "unused" // the worker of this test uses only the broker
	s.serve("near")
	s.serve("far")
	var mu sync.Mutex
	puts := map[string]int{}
	ask := func(ctx context.Context, node, what string, req []byte, out any) error {
		err := admin.NATSRequester(comm.Raw(s.link))(ctx, node, what, req, out)
		if draft, ok := out.(*ctl.PartDraft); ok && node == "far" {
			draft.Path = filepath.Join(s.dir, "another host", filepath.Base(draft.Path))
		}
		if what == "part-put" {
			mu.Lock()
			defer mu.Unlock()
			puts[node]++
		}
		return err
	}
	x := values(8<<20 + 1000)
	bad := slices.Clone(x)
	bad[len(bad)-1] = float32(math.NaN())
	if _, err := admin.SubmitFrom(t.Context(), s.auth, record("big", len(x)), &admin.First{Params: admin.Values(bad), Ask: ask}); !errors.Is(err, wire.ErrNotFinite) {
		t.Fatalf("parameters with a NaN: %v", err)
	}
	placed, err := admin.SubmitFrom(t.Context(), s.auth, record("big", len(x)), &admin.First{Params: admin.Values(x), Ask: ask})
	if err != nil {
		t.Fatal(err)
	}
	if placed.Initial != checkpoint.Digest(x) {
		t.Errorf("the record has the digest %s", placed.Initial)
	}
	if puts["near"] > 0 || puts["far"] == 0 {
		t.Errorf("pieces through the broker, by server: %v", puts)
	}
	if left, _ := filepath.Glob(filepath.Join(s.dir, "*", "big", ".first-draft-*")); len(left) > 0 {
		t.Errorf("drafts stay behind: %v", left)
	}
	s.begins("big", x)
}
