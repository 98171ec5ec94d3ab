package local_test

import (
	"errors"
	"math"
	"testing"

	"tributary/client"
	"tributary/internal/core/ledger"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
	"tributary/sim/local"
)

// A learner that diverges ends without affecting the others. If a learner leaves, each of its inner steps counts once.
func TestLearn(t *testing.T) {
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := local.Start(ctx, local.Options{Servers: 2})
	must(err)
	defer c.Close()
	s, err := jobfile.Parse([]byte(`{model: {kind: tensors, tensors: [{name: w, shape: [100]}]}, data: {name: none}, servers: 2, chunk: 10, steps: 1,
  diloco: {every: 30, fragments: 3}, optimizer: {rule: sgd, hyper: {lr: 1}}}`))
	must(err)
	rec, err := c.Submit(ctx, job.NewRecord(s, nil))
	must(err)
	p, err := plan.Compile(rec)
	must(err)
	enough := errors.New("enough")
	learn := func(name string, by float32) error {
		w, err := client.Join(ctx, client.Options{Conn: c.Connect(name), Job: s.Name, Worker: name})
		must(err)
		defer w.Close()
		x := make([]float32, p.Layout.P)
		err = w.Learn(ctx, x, func(streams ledger.Streams) (uint64, float64, error) {
			if streams[0][1] == 7 {
				return 0, 0, enough
			}
			for i := range x {
				x[i] += by
			}
			return 1, 0, nil
		})
		if !errors.Is(err, enough) {
			return err
		}
		return w.Drain(ctx, x)
	}
	if err := learn("diverges", float32(math.NaN())); !errors.Is(err, client.ErrDiverged) {
		t.Fatalf("%v, want ErrDiverged", err)
	}
	must(learn("leaves", 1))
	conn := c.Connect("reader")
	for model := (&client.Snapshot{Params: []float32{0}}); !allAre(model.Params, 7); {
		before := model.Step
		model, err = client.Fetch(ctx, conn, conn, p)
		if must(err); before == 1 && !allAre(model.Params, 7) {
			t.Fatalf("the model is %v, want 7 everywhere", model.Params)
		}
	}
}
