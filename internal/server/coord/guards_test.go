package coord

import (
	"errors"
	"slices"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/privacy"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
	"tributary/internal/server/roster"
)

func TestFinishedJobWithADamagedModelDoesNotGoBack(t *testing.T) {
	o := running(t, func(c *Config) { c.Checkpoints = 2 })
	o.saved(90)
	o.saved(100)
	o.epochs[0] = 40
	o.ready()
	o.fromShard(0, wire.Header{Kind: wire.Report, Code: wire.ErrGone, Text: "bad file"}, nil)
	if led := o.c.Ledger(); led.Newest().Step != 100 || !led.Halted {
		t.Errorf("the job has the checkpoints %v after %+v, want a halt at its model", led.Cuts, o.last())
	}
}

// Either server may come back, so neither loses its replicas.
func TestNoFailoverWhileThePartnerIsSilentToo(t *testing.T) {
	for _, shards := range []int{1, 2} { // With one shard, ps-2 has only a backup.
		o := newOffice(t, func(c *Config) {
			c.Backups, c.Failover, c.Replace = true, time.Second, 10*time.Second
			c.Shards, c.Owners = shards, c.Owners[:shards]
		})
		o.hear(beat2.Encode("job"))
		o.join("a", 1)
		o.join("b", 2)
		o.serve(5*time.Second, beat1, beat2)
		backups := o.c.led.BackupNodes()
		o.serve(5*time.Second, beat3)
		if !slices.Contains(backups, "ps-2") || !slices.Equal(o.c.led.BackupNodes(), backups) {
			t.Errorf("%d shards had backups on %q, and the last decision is %+v", shards, backups, o.last())
		}
	}
}

func TestOtherSubmissionDecidesNothing(t *testing.T) {
	o := running(t, func(c *Config) { c.Submission = 2 })
	before := o.last()
	for k := range o.epochs {
		o.fromShard(k, wire.Header{Kind: wire.Saved, Step: 10, Submission: 1}, nil)
	}
	o.hear(wire.Header{Kind: wire.Join, Worker: "c", Seq: 3, Submission: 1}, nil)
	if welcomes := o.said(ToWorker, wire.Welcome); o.last() != before || len(welcomes) != 1 || welcomes[0].Code != wire.ErrUnknownJob {
		t.Errorf("decided %+v, and answered %+v", o.last(), welcomes)
	}
}

// The store may show a decision before the answer to its compare-and-set arrives.
func TestDecisionTakesEffectOnce(t *testing.T) {
	o := running(t, nil)
	o.auto = false
	o.saved(10)
	o.stored, o.revision = o.proposed, o.revision+1
	o.recalled()
	o.outs = nil
	if o.do(o.c.Decided(o.revision, o.now)); len(o.outs) > 0 {
		t.Errorf("the late answer causes %+v", o.outs)
	}
}

func TestCandidateAdmitsNoWorker(t *testing.T) {
	o := running(t, nil)
	o.c.cfg.Node, o.c.cfg.Leader, o.auto = "ps-2", "ps-1", false
	o.restart()
	if o.join("a", 9); slices.ContainsFunc(o.outs, func(x Out) bool { return x.Kind == Enlist }) {
		t.Error("a candidate fences off the worker of the leading coordinator")
	}
}

// The worker would learn that the job has ended, and exit without training.
func TestWorkerWaitsWhileItsJobIsResumed(t *testing.T) {
	o := running(t, nil)
	o.fromShard(0, wire.Header{Kind: wire.Report, Code: wire.ErrHalted, Text: "NaN"}, nil)
	o.auto = false
	outs, err := o.c.RequestResume("", o.now)
	o.do(outs)
	o.join("c", 3)
	o.hear(wire.Header{Kind: wire.AskNews, Worker: "a"}, nil)
	if welcomes := o.said(ToWorker, wire.Welcome); err != nil || len(welcomes) != 1 || welcomes[0].Code != wire.ErrBusy {
		t.Errorf("got %v and %+v", err, welcomes)
	}
}

func TestFinishedJobDoesNotHalt(t *testing.T) {
	o := running(t, nil)
	o.saved(100)
	o.hear(wire.Header{Kind: wire.Bad, Worker: "a", Incarnation: 1, Timeline: 1, Text: "a late NaN"}, nil)
	if o.c.led.Halted || o.last().Kind != ledger.Finish {
		t.Errorf("decided %+v", o.last())
	}
}

func TestLaterRequestsLeaveAStopAsItIs(t *testing.T) {
	o := running(t, nil)
	o.requestStop(true)
	o.serve(time.Second, beat1, roster.Beat{Server: ps2, Flags: roster.Leaving})
	if o.held(0); o.last().Kind != ledger.Stop || o.last().Move {
		t.Errorf("a server that leaves turns a stop into %+v", o.last())
	}
	if _, _, err := o.c.RequestRebalance(o.now); err == nil {
		t.Error("a job that stops is rebalanced")
	}

	o = running(t, nil)
	o.report(5, 5)
	o.do(o.c.RequestFinish(5, o.now))
	o.requestStop(true)
	if o.wait(time.Second, 5, 5); !o.c.led.Final || o.c.led.StopAt != 5 {
		t.Errorf("a stop turns the finish at step 5 into %+v", o.last())
	}
}

// The shards' reports lag behind the decisions.
func TestStopInPlaceKeepsTheDecidedSteps(t *testing.T) {
	decided := running(t, func(c *Config) { c.Closing.Who = round.Decided })
	decided.staged(0, 0, 0, 1, 2, 3)
	learners := twoLearners(t, 1)
	learners.callRound("a", protocol.Pace{Steps: 4})
	learners.offerUpdate("a", 0, nil, 0, 1)
	learners.tick(timeout / 4)
	for o, want := range map[*office]uint64{decided: 1, learners: 2} { // The learners' cycle has two fragments.
		if got := o.c.stop.placeOfStop(); o.c.led.Next != 1 || got != want {
			t.Errorf("after %d steps the job stops at step %d, want %d", o.c.led.Next, got, want)
		}
	}
}

func TestLearnersCommitNoRoundAfterTheLast(t *testing.T) {
	o := twoLearners(t, 1)
	o.c.cfg.Steps = 2
	for step := range uint64(3) {
		o.callRound("a", protocol.Pace{Steps: 4})
		o.offerUpdate("a", step, nil, 0, 1)
		o.tick(timeout / 4)
	}
	if o.c.led.Next != 2 {
		t.Errorf("%d of 2 rounds have committed", o.c.led.Next)
	}
}

func TestReplacedLearnerCallsNoRound(t *testing.T) {
	o, pace := twoLearners(t, 1), protocol.Pace{Steps: 4}
	o.hear(wire.Header{Kind: wire.Call, Timeline: 1, Worker: "a", Incarnation: 9, Step: 1}, pace.Encode())
	if calls := o.said(ToAll, wire.Call); calls != nil {
		t.Errorf("got %+v", calls)
	}
}

// The steps would go with the server.
func TestExitingServerDoesNotWaitForTheFinalStep(t *testing.T) {
	o := running(t, nil)
	o.do(o.c.RequestFinish(5, o.now))
	o.held(0)
	if o.serve(2*stopPatience, beat1, exiting(ps2, 0)); !o.c.stop.givenUp {
		t.Errorf("the job still waits after %+v", o.last())
	}
}

func TestUnfitServerWithTheOnlyDiskIsNotReplaced(t *testing.T) {
	for _, copies := range []bool{false, true} {
		o := running(t, func(c *Config) { c.Replace, c.Copies = 10*time.Second, copies })
		o.serve(11*time.Second, beat1, roster.Beat{Server: ps2, Flags: roster.Unfit})
		if rolledBack := o.c.led.Timeline > 1; rolledBack != copies {
			t.Errorf("with copies %v, the job rolls back: %v", copies, rolledBack)
		}
	}
}

// Three timeouts of one step end a run.
func TestRepeatedReportIsOneTimeout(t *testing.T) {
	o := running(t, nil)
	for range 3 {
		o.hear(wire.Header{Kind: wire.TimedOut, Worker: "a", Seq: 7, Value: 60}, nil)
	}
	if got := o.c.Status(o.now).StepTimeouts; len(got) != 1 {
		t.Errorf("got %+v", got)
	}
}

// privately makes a job of four clients private. Each round takes all of them.
func privately(t *testing.T, secret privacy.Key) func(*Config) {
	plan, err := privacy.NewPlan(privacy.Settings{Epsilon: 10, Delta: 1e-4, Clip: 1, Noise: 10, Clients: 4, Expected: 4, Rounds: 10})
	if err != nil {
		t.Fatal(err)
	}
	return func(c *Config) {
		c.Closing.Who, c.Cohorts = round.Decided, round.Cohorts{Seed: 1, Clients: 4, Places: 4}
		c.Privacy, c.Secret = plan, secret
	}
}

func privateSites(t *testing.T, secret privacy.Key) *office {
	o := registry(t, privately(t, secret))
	o.ready()
	o.sites("a", "b")
	return o
}

// A sample that follows from the job's seed, or from the zero key, is no secret.
func TestPrivateRoundNeedsASecretSample(t *testing.T) {
	for secret, opens := range map[privacy.Key]bool{{}: false, {1}: true} {
		for _, o := range []*office{running(t, privately(t, secret)), privateSites(t, secret)} {
			if o.c.led.Open != opens || opens && !o.c.led.Round.Private {
				t.Errorf("with the key %x, the round is %+v", secret[0], o.c.led.Round)
			}
		}
	}
}

func TestPrivateRoundReassignsOnlyItsOwnRanks(t *testing.T) {
	o := running(t, func(c *Config) {
		privately(t, privacy.Key{1})(c)
		c.Ranks, c.Cohorts.Places = 5, 5
	})
	if o.leave("b"); names(o.c.led.Ranks) != "a1 a1 a1 a1 0" || o.c.led.In(4) {
		t.Errorf("decided %+v", o.last())
	}
}

func TestPrivateJobRecordsNoMetricOfASite(t *testing.T) {
	o := privateSites(t, privacy.Key{1})
	o.hear(wire.Header{Kind: wire.Metric, Worker: "a", Incarnation: 1, Timeline: 1, Text: "accuracy", Value: 0.5}, nil)
	if slices.ContainsFunc(o.outs, func(x Out) bool { return x.Kind == NoteStep }) {
		t.Error("a value without noise is recorded")
	}
}

func TestPrivateRoundWithoutUpdatesWaitsForAllShardsAndIsSaved(t *testing.T) {
	o := registry(t, func(c *Config) {
		privately(t, privacy.Key{1})(c)
		c.CutEvery, c.Patience.Deadline = 1, time.Second
	})
	o.ready()
	o.sites("a", "b")
	o.tick(time.Second)
	for k := range o.epochs {
		if o.c.led.Next != 0 {
			t.Fatalf("the round closes although shard %d has not offered its noise", k)
		}
		o.fromShard(k, wire.Header{Kind: wire.Staged, Rank: uint32(o.c.cfg.Ranks)}, nil)
	}
	if o.saved(1); o.c.led.Newest().Step != 1 { // Its budget is spent.
		t.Errorf("the round is not saved: %+v", o.last())
	}
}

func TestSecureSumHasExactlyTheSitesOfItsRoster(t *testing.T) {
	o := secureRegistry(t)
	o.keyedSites("a", "b", "c", "d")
	if _, _, err := o.c.RequestRemove("a", true, o.now); err == nil {
		t.Error("a site of the roster is banned")
	}
	o.c.cfg.Steered = true
	if _, _, err := o.c.RequestSteer(&round.Reply{Choice: round.Choice{0: []byte("{}")}}, o.now); !errors.Is(err, protocol.ErrConfigureSecure) {
		t.Errorf("a choice of one site gets %v", err)
	}
	o.c.cfg.SecureSum = &protocol.SecureSum{Sites: []string{"a", "b", "c", "e"}}
	o.restart()
	if o.tick(0); slices.Contains(o.c.led.Clients, "d") {
		t.Errorf("the sites are %q", o.c.led.Clients)
	}
}

func TestRequestsAboutSitesNeedSuchSites(t *testing.T) {
	o := running(t, nil)
	_, _, removeErr := o.c.RequestRemove("a", false, o.now)
	_, _, steerErr := o.c.RequestSteer(nil, o.now)
	if removeErr == nil || steerErr == nil {
		t.Errorf("a job without sites answers %v and %v", removeErr, steerErr)
	}
	o = threeSites(t, 2, 0)
	if _, done, err := o.c.RequestRemove("stranger", false, o.now); !done || err != nil {
		t.Errorf("the removal of an unknown site gets %v, %v", done, err)
	}
}
