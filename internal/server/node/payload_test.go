package node_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/micro"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/comm/broker"
	"tributary/internal/client"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
)

// TestSmallPayload: on a broker that takes no message as long as ours are, a job trains, its
// model is read, and control requests are answered.
func TestSmallPayload(t *testing.T) {
	t.Run("stock server", func(t *testing.T) { // which lacks 56 bytes for the longest chunk
		trainAndRead(t, newPlace(t, 4_500_000, 1<<18, broker.Options{MaxPayload: 1 << 20}, withRankState), 4_500_000)
	})
	const params, payload = 1 << 16, 1 << 10
	p := newPlace(t, params, 1<<12, broker.Options{MaxPayload: payload}, func(s *job.Spec) { s.RankState, s.Shards = true, 16 }) // chunks have 16 KiB
	trainAndRead(t, p, params)

	nc := comm.Raw(p.control)
	s, err := admin.StatusOf(t.Context(), nc, p.rec)
	if b, _ := json.Marshal(s); err != nil || s.State != "finished" || len(b) <= payload {
		t.Errorf("a status of %d bytes: %s: %v", len(b), b, err)
	}
	if n, err := admin.HistoryOf(t.Context(), nc, p.rec, watch.Mark{}); err != nil || len(n.Events) == 0 {
		t.Errorf("history: %+v, %v", n, err)
	}
	// Whoever cannot join parts hears why there is no answer.
	old, err := nc.RequestWithContext(t.Context(), "tb.ctl.ps-1.status", []byte(p.job))
	if err != nil || !strings.Contains(old.Header.Get(micro.ErrorHeader), "max_payload") {
		t.Errorf("an older version is told %s, %v", old.Data, err)
	}
	if err := admin.Ask(t.Context(), nc, "nobody", "status", nil, nil); err == nil || !strings.Contains(err.Error(), "no responders") {
		t.Errorf("a node that does not exist: %v", err)
	}
}

// trainAndRead has one worker make both steps, and reads the model.
func trainAndRead(t *testing.T, p *place, params int) {
	t.Helper()
	data := p.dial(p.url)
	w := p.join("w1", data)
	state := bytes.Repeat([]byte("state"), 1000)
	grad := make([]float32, params)
	for i := range grad {
		grad[i] = float32(i)
	}
	for {
		work, err := w.Pull(t.Context())
		if errors.Is(err, client.ErrDone) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		if work.Step > 0 {
			if got, err := w.LoadState(t.Context(), 0, work.Step); err != nil || !bytes.Equal(got, state) {
				t.Errorf("a state of %d bytes, %v; want the %d of the step before", len(got), err, len(state))
			}
		}
		w.SaveState(0, state)
		if err := w.Push(t.Context(), client.Contribution{Rank: 0, Step: work.Step, Version: work.Version, Grad: grad}); err != nil {
			t.Fatal(err)
		}
	}
	noError(t, w.Close())
	pipe, err := plan.Compile(p.rec)
	if err != nil {
		t.Fatal(err)
	}
	model, err := client.Fetch(t.Context(), data, p.control, pipe)
	if err != nil {
		t.Fatal(err)
	}
	want := make([]float32, params)
	pipe.Layout.InitParams(p.rec.Spec.Seed, layout.Range{Hi: params}, want)
	for i := range want {
		for range 2 {
			want[i] -= 0.5 * grad[i]
		}
	}
	if !slices.Equal(model.Params, want) || model.Step != 2 {
		t.Errorf("step %d: the parameters are not those of two steps of SGD", model.Step)
	}
}

// limited is an authority whose broker takes short messages only.
type limited struct{ authority.Authority }

func (limited) MaxValue() int { return 4000 }

// TestLongRecord: a job that does not fit into one message is refused, with both sizes.
func TestLongRecord(t *testing.T) {
	p := newPlace(t, 4, 0, broker.Options{})
	spec := *p.rec.Spec
	spec.Name, spec.Model.Tensors = "long", nil
	for i := range 500 {
		spec.Model.Tensors = append(spec.Model.Tensors, layout.Tensor{Name: fmt.Sprintf("tensor-%d", i), Shape: []int{1}})
	}
	if _, err := admin.Submit(t.Context(), limited{p.auth}, job.NewRecord(&spec, nil)); err == nil || !regexp.MustCompile(`has [0-9]{5} bytes, and this broker takes 4000 `).MatchString(err.Error()) {
		t.Errorf("Submit = %v; want both sizes", err)
	}
}
