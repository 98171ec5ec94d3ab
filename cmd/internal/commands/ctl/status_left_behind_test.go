package ctl

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/internal/server/cluster"
)

func TestLeftBehindIsReportedOnceItExceedsTheCheckpoints(t *testing.T) {
	run := &localrun.Run{Dir: t.TempDir()}
	write := func(name string, size int) {
		path := filepath.Join(run.Dir, "cluster", name)
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(t, os.WriteFile(path, make([]byte, size), 0o600))
	}
	write("ps-1/fit/gen-2-10.shard-0.db", 100)
	write("ps-1/fit/metrics.jsonl", 5000)
	write("ps-1/fit/left-behind/gen-1-20.shard-0.db", 200)
	write("ps-2/fit/gen-2-10.shard-1.db", 100)
	write("ps-2/other/left-behind/gen-1-20.shard-0.db", 5000)
	if left := largeLeftBehind(run.Usage("fit")); left != nil {
		t.Errorf("it is no larger than the checkpoints, but reported as %+v", left)
	}

	write("ps-1/fit/left-behind/submission-1/decisions.jsonl", 100)
	folder := filepath.Join(run.Dir, "cluster", "ps-1", "fit", "left-behind")
	var out strings.Builder
	largeLeftBehind(run.Usage("fit")).print(&out)
	for _, want := range []string{"left-behind\t300 B", "checkpoints (200 B)", "\t" + folder + "\n\tYou may delete"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in:\n%s", want, &out)
		}
	}

	store := authority.NewMemory(nil)
	for _, name := range []string{"old", "ps-1", "ps-2"} {
		_, err := store.CAS(t.Context(), authority.Op{Key: admin.NodePrefix + name, Value: []byte("{}")})
		must(t, err)
	}
	ask := func(_ context.Context, name, what string, req []byte, out any) error {
		server, err := cluster.NewNode(cluster.Options{Name: name, Dir: filepath.Join(run.Dir, "cluster", name), Auth: store})
		if err != nil || name == "old" {
			return nats.ErrNoResponders
		}
		return server.Answer(what, req, out)
	}
	left := largeLeftBehind(askUsage(t.Context(), ask, store, "fit"))
	if left == nil || left.Bytes != 300 || left.CheckpointBytes != 200 || !slices.Equal(left.Folders, []string{"ps-1:" + folder}) {
		t.Errorf("the servers report %+v", left)
	}
	if ask(t.Context(), "ps-1", "disk-usage", []byte("../ps-2/other"), nil) == nil {
		t.Error("a path counts as the name of a job")
	}
}
