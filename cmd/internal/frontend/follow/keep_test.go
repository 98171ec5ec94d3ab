package follow

import (
	"testing"

	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/server/restore"
	"tributary/job"
)

// A command that follows a restore at once does not report the restore's rollback as its own loss.
func TestRollbackOfRestore(t *testing.T) {
	saved := ledger.CheckpointID{Timeline: 1, Step: 300}
	restored, err := restore.Record(&protocol.Terms{Job: "j", Shards: 1, Ranks: 1, Steps: 1000, Phases: 1}, []restore.Holding{
		{Node: "a", Files: []ledger.Part{{Cut: saved}}, Decided: ledger.State{N: 9, Timeline: 1, Cuts: []ledger.CheckpointID{saved}}},
	}, 1000)
	if err != nil {
		t.Fatal(err)
	}
	led := restored.State
	observe := func() *keptJob { return newKeptJob(&job.Record{}, &led, nil) }
	rollBack := func() {
		t.Helper()
		before := led.Rollbacks
		begin := &ledger.Decision{N: led.N + 1, Kind: ledger.Begin, Timeline: led.Timeline + 1, CutTimeline: saved.Timeline,
			Step: saved.Step, Epochs: []uint64{led.N + 1}, Placement: led.Placement}
		if !led.Apply(begin) || led.Rollbacks != before+1 {
			t.Fatalf("no rollback: %v", led.Check(begin))
		}
	}
	early := observe()
	if err := early.report(&led, false); err != nil {
		t.Errorf("before the job has begun: %v", err)
	}
	rollBack()
	if err := early.report(&led, false); err != nil {
		t.Errorf("after the job has begun: %v", err)
	}
	late := observe()
	rollBack()
	if early.report(&led, false) == nil || late.report(&led, false) == nil {
		t.Error("a second rollback is not reported")
	}
}

func TestRollbackFailsACommandUnlessTheFailureCameFirst(t *testing.T) {
	restarted := ledger.Server{Node: "a", Process: 20}
	for name, c := range map[string]struct {
		leases    leases
		next      ledger.Server
		rollbacks uint64
		fails     bool
	}{
		"the server had restarted":      {leases{"a": 20}, restarted, 1, false},
		"the server was about to start": {leases{}, restarted, 1, false},
		"the server restarts later":     {leases{"a": 19}, restarted, 1, true},
		"the server is replaced":        {leases{"a": 19, "b": 18}, ledger.Server{Node: "b", Process: 15}, 1, true},
		"the server stays away":         {leases{"b": 18}, ledger.Server{Node: "b", Process: 15}, 1, false},
		"the server was only silent":    {leases{}, ledger.Server{Node: "a", Process: 10, Run: 1}, 1, true},
		"it is replaced at some time":   {nil, ledger.Server{Node: "b", Process: 15}, 1, true},
		"the process stays":             {leases{"a": 19}, ledger.Server{Node: "a", Process: 10, Run: 1}, 1, true},
		"a second rollback follows":     {leases{"a": 20}, restarted, 2, true},
		"the leases are unknown":        {nil, restarted, 1, true},
	} {
		before := &ledger.State{Placement: ledger.Place([]ledger.Server{{Node: "a", Process: 10}})}
		after := &ledger.State{Placement: ledger.Place([]ledger.Server{c.next}), Rollbacks: c.rollbacks}
		if err := newKeptJob(&job.Record{}, before, c.leases).report(after, false); (err != nil) != c.fails {
			t.Errorf("%s: got the error %v", name, err)
		}
	}
}

func TestRollbackFailsACommandIfASecondReplicaWasUp(t *testing.T) {
	before := &ledger.State{Placement: ledger.Placement{Servers: []ledger.Server{{Node: "a"}, {Node: "b"}}, Owners: []int{0}, Backups: []int{1}}}
	after := &ledger.State{Placement: ledger.Place([]ledger.Server{{Node: "c"}}), Rollbacks: 1}
	if newKeptJob(&job.Record{}, before, leases{"b": 1, "c": 2}).report(after, false) == nil {
		t.Error("the loss of the last replica during the command is no error")
	}
	if err := newKeptJob(&job.Record{}, before, leases{"c": 2}).report(after, false); err != nil {
		t.Errorf("both replicas were lost before the command: %v", err)
	}
}
