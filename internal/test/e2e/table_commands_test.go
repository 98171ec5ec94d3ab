package e2e

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"tributary/checkpoint"
	"tributary/internal/client"
	"tributary/internal/core/table"
	"tributary/internal/core/watch"
	"tributary/internal/test/tier"
	"tributary/job/jobfile"
	"tributary/layout"
)

// In this job a row is minus its one gradient. Each chunk has room for 28 rows of the table user, of 36 bytes each.
const smallTables = `
name: ads
model: {kind: tensors, tensors: [{name: w, shape: [3]}], init: %q}
optimizer: {rule: sgd, hyper: {lr: 1}}
steps: 8
workers: 1
servers: 2
shards: 3
timeouts: {worker: 1m}
embedding_memory: 64KiB
embeddings:
  user: {dim: 3, rule: sgd, hyper: {lr: 1}, init: {kind: zeros}}
  recent: {dim: 1, rule: sgd, hyper: {lr: 1}, init: {kind: zeros}, expire: 2}
  unused: {dim: 2}
`

// userIDs returns the ids that a step pushes to the table user: six new ones of chunk 9 in each of the first five
// steps, and later a thousand of all chunks.
func userIDs(step uint64) (ids []int64) {
	n := 1000
	if step < 5 {
		n = 6
	}
	for id := int64(step)*10_000 - 25_000; len(ids) < n; id++ {
		if step >= 5 || table.BucketOf(id, table.MinChunks) == 9 {
			ids = append(ids, id)
		}
	}
	return ids
}

// pushRows pushes the steps from that of work up to the given one, and returns the result of the next Pull.
func pushRows(t *testing.T, w *client.Worker, work client.Work, until uint64) (client.Work, error) {
	for work.Step < until {
		user := client.EmbeddingGrad{Table: "user", IDs: userIDs(work.Step)}
		for _, id := range user.IDs {
			user.Grads = append(user.Grads, -float32(id), -0.5, 2)
		}
		recent := client.EmbeddingGrad{Table: "recent", IDs: []int64{int64(work.Step)}, Grads: []float32{-1}}
		err := w.Push(t.Context(), client.Contribution{Step: work.Step, Version: work.Version, Grad: make([]float32, len(work.Params)),
			Embeddings: []client.EmbeddingGrad{user, recent}})
		if err != nil && !errors.Is(err, client.ErrNotMine) {
			return work, err
		}
		if work, err = w.Pull(t.Context()); err != nil {
			return work, err
		}
	}
	return work, nil
}

// checkTablesFile compares an exported file with what pushRows has made in the given number of steps, and returns the
// digest of its data.
func checkTablesFile(t *testing.T, file []byte, steps uint64) string {
	t.Helper()
	var ids []int64
	var rows []float32
	for step := range steps {
		for _, id := range userIDs(step) {
			ids, rows = append(ids, id), append(rows, float32(id), 0.5, -2)
		}
	}
	var data []byte
	n, digest := 8+int(binary.LittleEndian.Uint64(file)), sha256.New()
	want := map[string]any{"__metadata__": map[string]string{"format": "pt", "producer": "tributary", "step": fmt.Sprint(steps), "recent.expire": "2"}}
	add := func(name, dtype string, values any, shape ...int) {
		start := len(data)
		if data, _ = binary.Append(data, binary.LittleEndian, values); name != "recent.last_steps" {
			digest.Write(data[start:])
		}
		want[name] = struct {
			Type    string `json:"dtype"`
			Shape   []int  `json:"shape"`
			Offsets []int  `json:"data_offsets"`
		}{dtype, shape, []int{start, len(data)}}
	}
	add("recent.ids", "I64", []int64{int64(steps) - 2, int64(steps) - 1}, 2)
	add("recent.last_steps", "I64", []int64{int64(steps) - 1, int64(steps)}, 2)
	add("unused.ids", "I64", []int64{}, 0)
	add("user.ids", "I64", ids, len(ids))
	add("recent.rows", "F32", []float32{1, 1}, 2, 1)
	add("unused.rows", "F32", []float32{}, 0, 2)
	add("user.rows", "F32", rows, len(ids), 3)
	add("w", "F32", []float32{1, 2, 3}, 3)
	head, _ := json.Marshal(want)
	if got := bytes.TrimSpace(file[8:n]); n%8 != 0 || !bytes.Equal(got, head) || !bytes.Equal(file[n:], data) {
		t.Fatalf("after %d steps the file has other data or another header:\n%s\nwant\n%s", steps, got, head)
	}
	return fmt.Sprintf("%x", digest.Sum(nil))
}

// newSmallTablesRig starts a cluster with the job smallTables, whose dense parameters come from a file.
func newSmallTablesRig(t *testing.T) *rig {
	initial := filepath.Join(t.TempDir(), "initial.safetensors")
	l, _ := layout.New([]layout.Tensor{{Name: "w", Shape: []int{3}}}, 0)
	if b, err := checkpoint.Safetensors(l, []float32{1, 2, 3}, nil); err != nil || os.WriteFile(initial, b, 0o600) != nil {
		t.Fatal("cannot write the initial parameters:", err)
	}
	s, err := jobfile.Parse(fmt.Appendf(nil, smallTables, initial))
	if err != nil {
		t.Fatal(err)
	}
	return newRig(t, s)
}

// TestTableCommands follows a job whose tables fill up, through status, lookup, model and resume.
func TestTableCommands(t *testing.T) {
	t.Parallel()
	r, exported := newSmallTablesRig(t), filepath.Join(t.TempDir(), "ads.safetensors")
	ps := func(wantCode int, pattern, command string, args ...any) {
		t.Helper()
		p := start(t, "ps", "ps", append(strings.Fields(fmt.Sprintf(command, args...)), "--nats", r.url)...)
		if code, _ := p.exits(patience); code != wantCode || !regexp.MustCompile(pattern).MatchString(p.output()) {
			t.Fatalf("ps %s: got exit code %d and the output\n%s\nwant %d and %s", command, code, p.output(), wantCode, pattern)
		}
	}
	export := func(steps uint64) {
		t.Helper()
		out := start(t, "model", "ps", "model", "ads", "-o", exported, "--nats", r.url).succeeds()
		file, err := os.ReadFile(exported)
		if err != nil || !strings.Contains(out, "digest "+checkTablesFile(t, file, steps)) || !strings.Contains(out, "table recent has 2 rows") {
			t.Fatalf("ps model printed\n%s\n%v", out, err)
		}
	}
	hasRows := func(user int64) func(*watch.Status) bool {
		return func(s *watch.Status) bool {
			return s.Embeddings != nil && slices.Equal(s.Embeddings.Tables, []watch.Table{{Name: "recent", Rows: 2, Bytes: 88}, {Name: "unused"}, {Name: "user", Rows: user, Bytes: 36 * user}})
		}
	}

	w, work := r.joins("ads")
	work, err := pushRows(t, w, work, 4)
	if err != nil {
		t.Fatal(err)
	}
	r.until("the rows of four steps", hasRows(24))
	ps(0, `(?s)embeddings +952 B of 66 kB; the fullest chunk uses 84 % of its share.*table user +24 rows.*trouble +The embedding tables are 84 % full.*resume ads --set embedding_memory=1MiB`, "status ads")
	ps(0, `"embeddings":\{"tables":\[\{"name":"recent","rows":2,"bytes":88\}.*"bytes":952,"limit_bytes":65536,"used_ratio":0.84375\}`, "status ads --json")
	first := userIDs(0)[0]
	ps(0, fmt.Sprintf("^-9223372036854775808\tno row\n%d\t%[1]d 0.5 -2\n1\tno row\n$", first), "lookup ads user -9223372036854775808 %d 1", first)
	ps(0, "^1\tno row\n2\t1\n$", "lookup ads recent 1 2")
	ps(1, `^ps: job "ads" has no embedding table "users": its tables are recent, unused, user\n$`, "lookup ads users 1")
	ps(2, `^ps: .*got "-1.5", want an integer.*tributary.ids.*\n$`, "lookup ads user -1.5")
	ps(1, `^ps: .*has no checkpoint yet: the first is due at step 8 .*\n$`, "model ads -o -")

	if _, err = pushRows(t, w, work, 8); err == nil || !strings.Contains(err.Error(), "tables are full") {
		t.Fatalf("the worker ended with %v", err)
	}
	w.Close() // It repeats the error.
	r.until("the job halts with the rows of five steps", func(s *watch.Status) bool { return s.State == watch.Halted && hasRows(30)(s) })
	export(5)
	for _, flags := range []string{"", "--set embedding_memory=32KiB"} {
		ps(1, `^ps: job "ads" would halt again.*resume ads --set embedding_memory=1MiB\n$`, "resume ads %s", flags)
	}
	ps(0, "resumes from its latest checkpoint", "resume ads --set embedding_memory=1MiB --shards 5")
	w, work = r.joins("ads")
	if _, err = pushRows(t, w, work, 9); !errors.Is(err, client.ErrDone) {
		t.Fatalf("the worker ended with %v", err)
	}
	closed(t, w.Close())
	r.until("the job finishes", func(s *watch.Status) bool { return s.State == watch.Finished && hasRows(3030)(s) })
	export(8)
	ps(0, fmt.Sprintf("^%d\t%[1]d 0.5 -2\n$", first), "lookup ads user %d", first)
	start(t, "verify", "ps", "checkpoint", "verify", filepath.Join(r.dir, "ps-1")).succeeds()
	ps(1, `^ps: model.init: the initial rows \(2 of table "recent", 0 of table "unused", 3030 of table "user"\) need .* which is 66 kB: raise it.*\n$`, "submit %s --set name=next --set model.init=%s", write(t, r.spec), exported)
}

func TestBrowserTables(t *testing.T) {
	tier.Long(t)
	b := newTab(t)
	r := newSmallTablesRig(t)
	w, work := r.joins("ads")
	defer w.Close()
	if _, err := pushRows(t, w, work, 4); err != nil {
		t.Fatal(err)
	}
	b.open(start(t, "web", "ps", "web", "--nats", r.url).address())
	b.reads(sentence, "^The embedding tables are 84 % full", patience)
	b.reads("document.body.innerText", `(?is)embeddings, 84.% of 0.066 MB.*recent\s+2\s.*user\s+24\s`, patience)
	b.wideAndNarrow("tables")
}
