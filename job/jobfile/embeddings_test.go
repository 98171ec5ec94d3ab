package jobfile

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"tributary/internal/core/table"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
)

const tablesJob = `
model: {kind: tensors, tensors: [{name: w, shape: [4]}]}
ranks: 8
embeddings:
  user: {dim: 16, hyper: {lr: 0.05}}
`

// tablesRecord returns the record of tablesJob after the given assignments.
func tablesRecord(sets ...string) (*job.Record, error) {
	s, err := Parse([]byte(tablesJob))
	if err != nil {
		return nil, err
	}
	c, err := Combine(s, []byte(tablesJob), sets)
	if err != nil {
		return nil, err
	}
	return job.NewRecord(c.Spec, nil), nil
}

func compileTables(t *testing.T, sets ...string) *plan.Pipeline {
	t.Helper()
	rec, err := tablesRecord(sets...)
	if err != nil {
		t.Fatal(err)
	}
	p, err := plan.Compile(rec)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestEmbeddingRefusals(t *testing.T) {
	for sets, want := range map[string]string{
		"ranks=0;federated.clients=4":                         "federated: cannot be combined with embeddings, because local steps need a private copy of the rows",
		"diloco.every=10":                                     "diloco: cannot be combined with embeddings, because local steps",
		"diloco.fragments=2":                                  "diloco: cannot be combined with embeddings, because local steps",
		"ranks=0;decentralized.nodes=4":                       "decentralized: cannot be combined with embeddings, because local steps",
		"optimizer.shadow.rate=0.1":                           "optimizer.shadow: keeps a second copy of the parameters, but the rows of embeddings have none",
		"optimizer.rule=schedule_free_adamw":                  "optimizer.rule: schedule_free_adamw evaluates a second copy of the parameters",
		"optimizer.rule=sam":                                  "needs more than the gradient at the parameters, but the rows of embeddings get one plain gradient per step",
		"optimizer.rule=adahessian":                           "optimizer.rule: adahessian needs more than the gradient at the parameters",
		"estimate.rule=spsa":                                  "estimate: estimates gradients from losses, but the rows of embeddings get one plain gradient per step",
		"aggregate.rule=median":                               "aggregate: this aggregation needs all elements from every rank",
		"aggregate.clip=1":                                    "aggregate: this aggregation needs all elements from every rank",
		"closing.quorum=4;closing.late=count":                 "closing.late: count needs old versions, but embeddings do not keep their old rows: want drop",
		"model.tensors=[];model.kind=softmax":                 "embeddings: the built-in model softmax has no tables: want model.kind: tensors",
		"model.tensors=[];model.kind=mlp;world.name=cartpole": "world: cannot be combined with embeddings, because policies have no tables",
		"search.trials=4":                                     "search: cannot be combined with embeddings, because trials have no tables",
		"embeddings.user.rule=adamw":                          "embeddings.user.rule: got adamw, which with these settings does not support sparse gradients: want adagrad, adam_lazy, ftrl, or sgd without momentum",
		"embeddings.user={rule: sgd, hyper: {momentum: 0.9}}": "embeddings.user.rule: got sgd, which with these settings does not support sparse gradients",
		"embeddings.user.rule=adagard":                        `embeddings.user.rule: there is no optimizer "adagard": want adagrad`,
		"embeddings.user.hyper.lr=-1":                         "embeddings.user.hyper.lr: ",
		"embeddings.item.expire=5":                            "embeddings.item.dim: got 0, want 1 to 4096",
		"embeddings.user.init.kind=xavier":                    "embeddings.user.init.kind: ",
		"embeddings.user.init.scale=.nan":                     "embeddings.user.init.scale: got NaN",
		"embeddings={a/b: {dim: 1}}":                          `embeddings: the name "a/b" is not valid`,
		"embedding_memory=100":                                "embedding_memory: got 100B, want 1KiB to 4TiB",
		"model.tensors=[{name: user.ids, shape: [1]}]":        `model.tensors: the name "user.ids" is reserved for embedding tables: rename the tensor`,
	} {
		rec, err := tablesRecord(strings.Split(sets, ";")...)
		if err == nil {
			err = rec.Spec.Validate()
		}
		var problems job.Problems
		errors.As(err, &problems)
		about := 0
		for _, p := range problems {
			if strings.Contains(p.String(), "embedding") {
				about++
			}
		}
		if about != 1 || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want one line about embeddings, with %q", sets, err, want)
		}
	}
}

func TestEmbeddingMemoryNeedsTables(t *testing.T) {
	if _, err := Parse([]byte("embedding_memory: 1GiB")); err == nil || err.Error() != "line 1: embedding_memory: has no meaning without the section embeddings" {
		t.Errorf("got %v", err)
	}
}

func TestEmbeddingModes(t *testing.T) {
	for _, sets := range []string{"staleness=2", "staleness=2;pinned=true", "staleness=-1", "closing.quorum=3", "encoding=bf16", "encoding=topk", "optimizer.clip.norm=1",
		"model.tensors=[]", "embeddings.user.rule=adam_lazy", "embeddings.user.rule=ftrl", "embeddings.user.rule=sgd", "ranks=128"} {
		t.Run(sets, func(t *testing.T) {
			if p := compileTables(t, strings.Split(sets, ";")...); len(p.Tables()) != 1 || p.Worker().Prefixes {
				t.Errorf("got %d tables, and prefixes: %v", len(p.Tables()), p.Worker().Prefixes)
			}
		})
	}
}

func TestEmbeddingDefaults(t *testing.T) {
	p := compileTables(t, "embeddings.item={dim: 2, expire: 10, init: {kind: zeros}}", "staleness=-1")
	item, user := p.Tables()[0], p.Tables()[1]
	if user.Name != "user" || user.Rule.Spec().Name != "adagrad" || user.Init != (layout.Init{Kind: layout.Normal, Scale: 0.01}) || user.Expire != 0 {
		t.Errorf("the table user is %+v", user)
	}
	if item.Init != (layout.Init{Kind: layout.Zeros}) || item.Expire != 10*8 {
		t.Errorf("the table item is %+v, want zeros that expire after 10 updates of each of 8 ranks", item)
	}
	if p.CutEvery != 1000 || p.EmbeddingMemory != 2<<30 {
		t.Errorf("got a checkpoint every %d steps, and %d bytes", p.CutEvery, p.EmbeddingMemory)
	}
	for _, sets := range [][]string{{"checkpoint.every=100", "embeddings.a.dim=1"}, {"embeddings.a.dim=1", "checkpoint.every=100"}} {
		if c, err := Combine(job.Default(), nil, sets); err != nil || c.Spec.Checkpoint.Every != 100 {
			t.Errorf("%v: the default replaced the given checkpoint.every: %v", sets, err)
		}
	}
	p = compileTables(t, "optimizer.hyper.lr=0.5", "optimizer.schedule.kind=cosine")
	if got, want := p.Tables()[0].Rate(p.LR(150)), 0.05*(p.LR(150)/0.5); got != want || got >= 0.03 {
		t.Errorf("halfway through a cosine schedule the table's rate is %v, want %v", got, want)
	}
}

func TestEmbeddingChunks(t *testing.T) {
	for _, c := range []struct {
		sets           string
		chunks, params int
	}{
		{"seed=1", 64, 64}, {"model.tensors=[]", 64, 64}, {"chunks=200", 200, 200}, {"chunk=4096", 64, 64},
		{"model.tensors=[{name: w, shape: [256]}]", 64, 256}, {"model.tensors=[{name: w, shape: [4096]}];chunk=8", 512, 4096},
	} {
		p := compileTables(t, strings.Split(c.sets, ";")...)
		if p.Layout.Chunks() != c.chunks || p.Layout.P != c.params || len(table.Unpadded(p.Layout.Tensors)) != len(p.Spec.Model.Tensors) {
			t.Errorf("%s: got %d parameters in %d chunks, want %d in %d", c.sets, p.Layout.P, p.Layout.Chunks(), c.params, c.chunks)
		}
		if again := job.NewRecord(p.Spec, nil); again.Spec.Chunk != p.Layout.ChunkLen || len(again.Tensors) != len(p.Layout.Tensors) {
			t.Errorf("%s: the stored specification gives another layout", c.sets)
		}
	}
}

func TestEmbeddingRecord(t *testing.T) {
	rec, _ := tablesRecord()
	file, _ := Marshal(rec.Spec)
	if read, err := ParseSaved(file); err != nil || !reflect.DeepEqual(read, rec.Spec) {
		t.Errorf("the saved job reads back differently: %v\n%s", err, file)
	}
	if explicit, _ := tablesRecord("embeddings.user.rule=adagrad", "embeddings.user.init={kind: normal, scale: 0.01}", "embedding_memory=0"); !rec.Same(explicit) {
		t.Error("naming the defaults makes another job")
	}
	for set, allowed := range map[string]bool{"embedding_memory=8GiB": true, "embeddings.user.dim=8": false, "embeddings.user.hyper.lr=1": true, "embeddings.user.rule=sgd": false} {
		changed := *rec.Spec
		if err := Apply(&changed, set); err != nil {
			t.Fatal(err)
		}
		if _, err := rec.Amend(&changed); (err == nil) != allowed {
			t.Errorf("amending %s: got %v", set, err)
		}
	}
}

func TestEmbeddingMemory(t *testing.T) {
	small, large := compileTables(t, "embedding_memory=1MiB"), compileTables(t, "embedding_memory=1025MiB")
	const copies = 1 << 30 / 8 // Each of the 8 shards copies one of its 8 buckets at a time.
	if more := large.Plan().Takes(8, 8) - small.Plan().Takes(8, 8); more < 1<<30+copies*9/10 || more > 1<<30+2*copies {
		t.Errorf("another GiB of tables takes %d more bytes on a server", more)
	}
	_, smallWorker := small.Processes()
	if _, worker := large.Processes(); worker != smallWorker {
		t.Errorf("a worker takes %d bytes with large tables, and %d with small ones", worker, smallWorker)
	}
	if text := compileTables(t).Explain(); !strings.Contains(text, "a row takes 152 bytes, so about 14128128 rows fit") {
		t.Errorf("the explanation does not say how many rows fit:\n%s", text)
	}
}

// PyTorch gives nested modules names with dots, which must not be read as paths of fields.
func TestTableNameWithDots(t *testing.T) {
	s, err := Parse([]byte(tablesJob + "  tower.item: {dim: 2, hyper.lr: 0.5}\n"))
	if err != nil {
		t.Fatal(err)
	}
	if got := s.Embeddings["tower.item"]; got.Dim != 2 || got.Hyper["lr"] != 0.5 {
		t.Errorf("got the tables %v, want tower.item with dim 2 and lr 0.5", s.Embeddings)
	}
}
