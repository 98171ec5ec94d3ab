package client_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"tributary/comm/wire"
	"tributary/internal/client"
)

func TestReaderNeedsNoStore(t *testing.T) {
	serveJob(t, plainSteps, nil, func(j servedJob) {
		record, err := j.reader.Record(j.ctx, "j")
		if err != nil || uint64(record.SubmissionID()) != j.pipe.Submission {
			j.Errorf("the record is %+v: %v", record, err)
		}
		j.finish(j.join("a"))
		if state, err := j.reader.State(j.ctx, "j"); err != nil || !state.Finished || state.Newest().Step != 3 {
			j.Errorf("the state is %+v: %v", state, err)
		}
		_, err = j.reader.Subscribe(j.pipe)
		j.wantError(err, client.ErrNotPublished)
		ctx, cancel := context.WithTimeout(j.ctx, time.Second)
		defer cancel()
		_, err = j.reader.Record(ctx, "other")
		j.wantText(err, `the coordinator of job "other" does not answer`)
	})
}

func TestSubscriptionFollowsAJobToItsEnd(t *testing.T) {
	serveJob(t, plainSteps, []string{"publish=true"}, func(j servedJob) {
		s, err := j.reader.Subscribe(j.pipe)
		j.check(err)
		defer s.Close()
		s.Patience = 2 * time.Second
		_, err = s.Update(j.ctx)
		j.wantText(err, "no progress for 2s")
		wantStep := func(step uint64) {
			want := make([]uint16, 32)
			wire.ToHalf(want, slices.Repeat([]float32{-float32(step)}, 32))
			got, err := s.Update(j.ctx)
			if err != nil || got.Step != step || got.Ended != (step == 3) || !slices.Equal(got.Params, want) {
				j.Errorf("at step %d: got %+v and %v", step, got, err)
			}
		}
		w := j.join("a")
		j.push(w, j.pull(w), 1)
		j.check(w.Flush(j.ctx))
		wantStep(1)
		j.finish(w)
		synctest.Wait() // The worker may learn of the end before the shards and the subscriber do.
		wantStep(3)
	})
}
