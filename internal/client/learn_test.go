package client_test

import (
	"errors"
	"math"
	"slices"
	"testing"
	"testing/synctest"

	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/internal/core/ledger"
)

// everyFourSteps makes a job of learners whose commits copy the parameters of a single learner.
const everyFourSteps = plainSteps + ", diloco: {every: 4, fragments: 1}, encoding: {push: f32, pull: f32}"

var errEnoughSteps = errors.New("enough inner steps")

// learn takes up to n inner steps that add 1 to x, and returns the positions at which they read the data.
func (j servedJob) learn(w *client.Worker, x []float32, n int) (positions []uint64, err error) {
	j.check(w.WithLearner(j.ctx, func(l *client.Learner) error {
		l.Overlap = 0
		return nil
	}))
	err = w.Learn(j.ctx, x, func(streams ledger.Streams) (uint64, float64, error) {
		if len(positions) == n {
			return 0, 0, errEnoughSteps
		}
		positions = append(positions, streams[0][1])
		for i := range x {
			x[i]++
		}
		return 1, 1, nil
	})
	return positions, err
}

func TestDrainedLearnerLosesNoStepAndRepeatsNoData(t *testing.T) {
	serveJob(t, everyFourSteps, nil, func(j servedJob) {
		first := j.join("first")
		x := slices.Repeat([]float32{99}, 32)
		positions, err := j.learn(first, x, 6)
		j.wantError(err, errEnoughSteps)
		j.wantText(positions, "[0 1 2 3 4 5]")
		j.wantAll("the model after a round", j.model(), 4)
		j.check(first.Drain(j.ctx, x))
		j.check(first.Close())
		synctest.Wait()

		positions, err = j.learn(j.join("second"), make([]float32, 32), 100)
		j.wantError(err, client.ErrDone)
		j.wantText(positions, "[6 7 8 9")
		j.wantAll("the final model", j.model(), float32(6+len(positions)))
	})
}

func TestResumedLearnerKeepsItsUnsentSteps(t *testing.T) {
	serveJob(t, everyFourSteps, nil, func(j servedJob) {
		first := j.join("first")
		x := make([]float32, 32)
		_, err := j.learn(first, x, 2)
		j.wantError(err, errEnoughSteps)
		var saved client.LearnerState
		j.wantText(first.WithLearner(j.ctx, func(l *client.Learner) error {
			saved = l.State()
			return l.Resume(saved)
		}), "resumes before its first exchange")
		j.check(first.Close())

		second := j.join("second")
		j.check(second.WithLearner(j.ctx, func(l *client.Learner) error { return l.Resume(saved) }))
		positions, err := j.learn(second, x, 100)
		j.wantError(err, client.ErrDone)
		j.wantText(positions, "[2 3 ")
		j.wantAll("the final model", j.model(), float32(2+len(positions)))
	})
}

func TestMistakesOfALearnerLeaveTheModelAlone(t *testing.T) {
	serveJob(t, everyFourSteps, nil, func(j servedJob) {
		w := j.join("a")
		_, err := w.Pull(j.ctx)
		j.wantText(err, "its workers are learners")
		_, err = j.learn(w, make([]float32, 31), 1)
		j.wantError(err, wire.ErrBadShape)
		x := make([]float32, 32)
		_, err = j.learn(w, x, 1)
		j.wantError(err, errEnoughSteps)
		x[20] = float32(math.NaN())
		_, err = j.learn(w, x, 100)
		j.wantError(err, client.ErrDiverged)
		j.wantAll("the model", j.model(), 0)
	})
	serveJob(t, plainSteps, nil, func(j servedJob) {
		j.wantText(j.join("a").Learn(j.ctx, nil, nil), "call Pull and Push")
	})
}
