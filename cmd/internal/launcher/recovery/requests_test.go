package recovery

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// request runs `tributary resume --from` on a machine of a run that has ended.
func (r *run) request(place int, from string) {
	r.Helper()
	_, err := r.machines[place].requests().Folder.RequestResume("fit", from)
	r.check(err)
}

// endAt23 trains a new job with checkpoints at the steps 10, 20 and 23, and ends the run.
func (r *run) endAt23() {
	r.submit("checkpoint.keep=3")
	r.trains(0, 23)
	r.stop()
	time.Sleep(time.Second) // All servers write the decision to their folders.
	r.killAll()
}

func (r *run) hasNoRequest() {
	r.Helper()
	for _, m := range r.machines {
		if left := m.requests().Folder.Requests(); left != nil {
			r.Fatalf("%s still has %+v", m.Name(), left)
		}
	}
}

func TestRunWithoutAListGoesBackOnce(t *testing.T) {
	inRun(t, 1, func(r *run) {
		r.endAt23()
		r.request(0, "start")
		r.restartAll()
		m := r.machines[0]
		r.check(m.requests().ApplyOwn(r.Context()))
		m.says("has gone back to the start, as requested")
		r.trains(0, 3)
		r.stop()
		r.restartAll()
		r.check(m.requests().ApplyOwn(r.Context()))
		r.trains(3, 4)
	})
}

func TestLatestRequestOfAnyMachineCounts(t *testing.T) {
	inRun(t, 3, func(r *run) {
		r.endAt23()
		r.request(1, "10")
		time.Sleep(time.Second)
		r.request(2, "20")
		r.restartAll()
		r.check(r.machines[0].open(""))
		for _, m := range r.machines {
			r.check(m.requests().Settle(r.Context()))
		}
		r.machines[1].says("warning: .* does not go back to step 10")
		r.machines[2].says("has gone back to step 20")
		r.hasNoRequest()
		r.trains(20, 22)
	})
}

func TestRequestOfALateMachineCountsUntilTheNextStep(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(r *run)
		line      string
		resumesAt uint64
	}{
		"at the checkpoint": {func(r *run) { r.trains(23, 23) }, "has gone back to step 10", 10},
		"after a step":      {func(r *run) { r.trains(23, 24); r.awaitReported(24) }, "warning: .* has moved on .* repeat: tributary resume .* --from 10", 24},
		"with lost parts": {func(r *run) { r.trains(23, 23); r.unmount("gen-*-10.shard-0.db") },
			"warning: .* step 10, because no live server has some parts", 23},
	} {
		t.Run(name, func(t *testing.T) {
			inRun(t, 3, func(r *run) {
				r.endAt23()
				r.request(2, "10")
				r.restartAll(2)
				r.check(r.machines[0].open(""))
				time.Sleep(15 * time.Second) // The others replace the server.
				c.meanwhile(r)
				late := r.machines[2]
				late.start()
				r.check(late.requests().Settle(r.Context()))
				late.says(c.line)
				r.hasNoRequest()
				r.trains(c.resumesAt, c.resumesAt+1)
			})
		})
	}
}

func TestRequestForLostPartsIsWithdrawn(t *testing.T) {
	for from, files := range map[string]string{"10": "gen-*-10.shard-1.db", "start": "gen-0-0.shard-1.db"} {
		t.Run(from, func(t *testing.T) {
			inRun(t, 3, func(r *run) {
				r.endAt23()
				r.request(2, from)
				r.unmount(files)
				kept := r.history().State.Cuts
				r.restartAll(1)
				opener := r.machines[0]
				opened := meanwhile(func() error { return opener.open("") })
				opener.says("waiting for b, which may have parts of the checkpoint that takes job")
				r.startAll()
				r.fails(opened(), from+", because parts of that checkpoint are lost; the request is withdrawn, .* from step 23$")
				for _, m := range r.machines {
					r.check(m.requests().WithdrawRefused(m.view()))
				}
				r.hasNoRequest()
				if now := r.history().State; !slices.Equal(now.Cuts, kept) || now.Left != nil {
					r.Errorf("the job had the checkpoints %v, and now has %v", kept, now.Cuts)
				}
				r.restartAll()
				r.check(opener.open(""))
				r.trains(23, 24)
			})
		})
	}
}

func TestRequestWaitsForTheMachinesThatHaveItsParts(t *testing.T) {
	inRun(t, 3, func(r *run) {
		r.endAt23()
		r.request(0, "10")
		mount := r.unmount("gen-*-10.shard-1.db")
		r.restartAll(1)
		opener := r.machines[0]
		opened := meanwhile(func() error { return opener.open("") })
		opener.says("waiting for b")
		mount()
		r.startAll()
		r.check(opened())
		r.trains(10, 11)
	})
}

func TestRunWithoutAListKeepsItsCheckpoints(t *testing.T) {
	inRun(t, 1, func(r *run) {
		r.endAt23()
		r.request(0, "10")
		r.unmount("gen-*-10.shard-0.db")
		m := r.machines[0]
		_, err := m.requests().Folder.RequestResume("fit", "15")
		r.fails(err, "use --from start, 20 or 23;")
		r.restartAll()
		r.fails(m.requests().ApplyOwn(r.Context()), "parts of that checkpoint are lost")
		r.hasNoRequest()
		if advice := m.requests().Advice(r.Context(), "fit"); !strings.HasSuffix(advice, "--from start, 20 or 23") {
			r.Errorf("the advice is %q", advice)
		}
		r.trains(23, 24)
	})
}

func TestRunningJobDoesNotGoBackToLostParts(t *testing.T) {
	inRun(t, 3, func(r *run) {
		r.submit("checkpoint.keep=3")
		r.trains(0, 33)
		r.check(r.Resume(r.Context(), r.rec, "20"))
		r.trains(20, 21)
		r.check(r.cluster().CheckTarget(r.Context(), r.rec, "30"))
		r.unmount("gen-*-[13]0.shard-2.db")
		for _, lost := range []string{"10", "30"} {
			r.fails(r.cluster().CheckTarget(r.Context(), r.rec, lost), "does not go back to step "+lost+", .* or use --from start or 20$")
		}
		r.check(r.cluster().CheckTarget(r.Context(), r.rec, "start"))
		r.check(r.Resume(r.Context(), r.rec, "start"))
		r.trains(0, 1)
	})
}

func TestEndedRunOffersNoCheckpointThatARestoreHasGivenUp(t *testing.T) {
	inRun(t, 4, func(r *run) {
		keepers := r.loseParts()
		r.restartAll()
		r.check(r.machines[0].open(""))
		r.trains(10, 12)
		r.killAll()
		_, err := keepers[0].requests().Folder.RequestResume("fit", "15")
		r.fails(err, "use --from start or 10;")
	})
}
