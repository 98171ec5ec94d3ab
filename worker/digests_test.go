package worker

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"tributary/checkpoint"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/sim/local"
)

// releasedDigests are short jobs of every workload, with the digests of the models that release a10900b trained. A ~ in
// the settings stands for a space.
var releasedDigests = []struct{ name, settings, digest string }{
	{"supervised", "model.kind=mlp model.hidden=[12] steps=8", "b0a5e00023df09dd"},
	{"second-order", "optimizer.rule=adahessian steps=4", "bfe9f50c8d9aa397"},
	{"sampled-labels", "optimizer.rule=sophia_g steps=4", "36328c83aec36034"},
	{"full-gradient", "optimizer.rule=spider steps=4", "2c3a911ab69b29a7"},
	{"two-phases", "optimizer.rule=sam steps=4", "7ad5a9516d7341df"},
	{"some-ranks", "objective=ldr ranks=3 objective.ranks=[1] steps=4", "80a340c66eaf4128"},
	{"queue", "objective=sy_con objective.hyper.queue=8 batch=4 steps=4", "b04b95c06cb79ba0"},
	{"game", "objective=saddle steps=8", "38ec999dc5bf8011"},
	{"estimate", "estimate=directions steps=4", "bbe6b2ac163158b1"},
	{"rollout", "world=cartpole objective=ppo world.games=2 world.steps=16 batch=16 steps=12", "73ae37cdac83fd1e"},
	{"federated", "federated.clients=4 federated.rounds=2", "f0a7f1a5b106d2b5"},
	{"client-states", "federated.clients=4 federated.rounds=2 strategy=SCAFFOLD", "70d2108dd79bbbaa"},
	{"client-rates", "federated.clients=4 federated.rounds=2 strategy=QFedAvg", "b41bb363e9a4ea02"},
	{"federated-rollout", "world=cartpole objective=ppo world.games=2 world.steps=16 batch=16 federated.clients=2 federated.rounds=2", "08852138c626179f"},
	{"search", "steps=4 search.by=random search.trials=4 search.parallel=2 search.over=[{field:~optimizer.hyper.lr,from:~0.001,to:~0.1}]", "e883766eae4b75ab"},
}

// releasedArithmetic is the value of arithmetic() on the processor on which the digests were recorded.
const releasedArithmetic = 0x551f2a8da0ced835

// arithmetic returns a fingerprint of this processor's exponentials and logarithms, which may differ in the last bit.
func arithmetic() (sum uint64) {
	for i := range 10000 {
		x := float64(i+1) / 997
		sum = 31*sum + math.Float64bits(math.Exp(-x)) + math.Float64bits(math.Log(x)) + math.Float64bits(math.Sin(x))
	}
	return sum
}

func TestReleasedDigests(t *testing.T) {
	if got := arithmetic(); got != releasedArithmetic {
		t.Skipf("this processor rounds exponentials differently (%#x)", got)
	}
	for _, c := range releasedDigests {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := job.Default()
			for setting := range strings.FieldsSeq(c.settings) {
				if err := jobfile.Set(s, strings.ReplaceAll(setting, "~", " ")); err != nil {
					t.Fatal(err)
				}
			}
			if got := trainedDigest(t, s); got != c.digest {
				t.Errorf("%s has the digest %s, want %s", c.name, got, c.digest)
			}
		})
	}
}

// trainedDigest trains the job with one worker on a cluster in memory, and returns the start of its model's digest.
func trainedDigest(t *testing.T, s *job.Spec) string {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	if s.Workers = 1; s.Steps > 0 && s.Ranks == 0 {
		s.Ranks = 2
	}
	rec, err := NewRecord(s)
	check(err)
	cluster, err := local.Start(ctx, local.Options{})
	check(err)
	rec, err = cluster.Submit(ctx, rec)
	check(err)
	_, err = Run(ctx, Options{Data: cluster.Connect("worker"), Job: s.Name, Name: "worker"})
	check(err)
	model, err := cluster.Fetch(ctx, rec)
	check(errors.Join(err, cluster.Close()))
	if s.IsSearch() { // The table also holds the seconds that each trial took.
		var results []float32
		for _, row := range s.Rows().Table(model.Params).Rows() {
			results = append(append(results, row.Settings...), float32(row.Measured["loss"]))
		}
		model.Params = results
	}
	return fmt.Sprintf("%.16s", checkpoint.Digest(model.Params))
}
