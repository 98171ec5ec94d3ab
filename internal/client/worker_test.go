package client_test

import (
	"math"
	"slices"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/client"
)

func TestSuccessorContinuesWithTheRanksState(t *testing.T) {
	serveJob(t, plainSteps, []string{"rank_state=true"}, func(j servedJob) {
		first := j.join("first")
		first.SaveState(0, []byte("cursor"))
		j.push(first, j.pull(first), 5)
		j.check(first.Flush(j.ctx))
		j.check(first.Close())
		_, err := first.Pull(j.ctx)
		j.wantText(err, "left the job")

		second := j.join("second")
		work := j.pull(second)
		state, err := second.LoadState(j.ctx, 0, work.Step)
		if string(state) != "cursor" || work.Step != 1 || !slices.Equal(work.Gained, []int{0}) {
			j.Errorf("the successor gets %+v with the state %q: %v", work, state, err)
		}
		j.wantError(second.Push(j.ctx, client.Contribution{Step: 0}), client.ErrNotMine)
		j.wantError(second.Report(j.ctx, 1, "loss", math.NaN()), wire.ErrNotFinite)
		j.finish(second)
		j.wantAll("the model", j.model(), -7)
		if pushed := second.Stats().Pushed; pushed != 2 || !second.First(j.ctx) {
			j.Errorf("the successor pushed %d gradients, want 2, or it does not serve the first rank", pushed)
		}
	})
}

func TestJoinSaysWhatIsWrong(t *testing.T) {
	serveJob(t, plainSteps, nil, func(j servedJob) {
		conn := j.connect("a")
		for want, o := range map[string]client.Options{
			"worker name":            {Conn: conn, Job: "j", Worker: "a.b"},
			"job name":               {Conn: conn, Job: "j k", Worker: "a"},
			"no connection":          {Job: "j", Worker: "a"},
			"was the job submitted?": {Conn: conn, Job: "other", Worker: "a", JoinTimeout: time.Second},
		} {
			_, err := client.Join(j.ctx, o)
			j.wantText(err, want)
		}
	})
}

func TestWorkerReadsOptimizerStateAndShadow(t *testing.T) {
	sets := []string{"steps=5", "optimizer.hyper.momentum=0.5", "optimizer.shadow={reference: true, rate: 1, every: 2}"}
	serveJob(t, plainSteps, sets, func(j servedJob) {
		w := j.join("a")
		for _, want := range []struct{ params, momentum, shadow float32 }{
			{0, 0, 0}, {-1, 1, 0}, {-2.5, 1.5, -2.5}, {-4.25, 1.75, -2.5},
		} {
			work := j.pull(w)
			params, err := w.EvalParams(j.ctx, work)
			j.check(err)
			j.wantAll("the parameters", params, want.params)
			momentum, err := w.Slot(j.ctx, work, 0)
			j.check(err)
			j.wantAll("the momentum", momentum, want.momentum)
			shadow, err := w.Reference(j.ctx, work)
			j.check(err)
			j.wantAll("the shadow", shadow, want.shadow)
			followed, _, err := j.reader.Follow(j.ctx, j.pipe, nil)
			j.check(err)
			j.wantAll("a reader's shadow", followed.Params, want.shadow)
			j.push(w, work, 1)
		}
		_, err := w.Slot(j.ctx, &client.Work{Version: 1}, 0)
		j.wantError(err, wire.ErrGone)
	})
}

func TestLateAnswerIsNotTakenForAnotherTensor(t *testing.T) {
	sets := []string{"optimizer.hyper.momentum=0.5", "optimizer.shadow={reference: true, rate: 1, every: 2}"}
	serveJob(t, plainSteps, sets, func(j servedJob) {
		w := j.join("a")
		j.push(w, j.pull(w), 1)
		work := j.pull(w)
		j.check(w.AbandonSlot(j.ctx, work, w.Plan().Rule.Shadow.Slot))
		momentum, err := w.Slot(j.ctx, work, 0)
		j.check(err)
		j.wantAll("the momentum", momentum, 1)
	})
}
