package launch

import (
	"context"
	"os/exec"
	"sync"
	"sync/atomic"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/bridge/training"
	"tributary/comm"
	"tributary/internal/client"
)

// lastSaves describes and counts what the leaders of a [world] do after the last step.
type lastSaves struct {
	takes       time.Duration
	repeatable  bool // The scripts stand for those of a trainer.
	begun, done atomic.Int32
	last        atomic.Pointer[boot] // where the latest save has begun
}

// killedProcess returns the error of a process that a signal has ended.
var killedProcess = sync.OnceValue(func() error { return exec.Command("sh", "-c", "kill -9 $$").Run() })

// noteLead tells the launcher if the script has taken the lead with this work.
func (s script) noteLead(ctx context.Context, worker *client.Worker, work *client.Work) {
	if len(work.Gained) == 0 || !worker.First(ctx) {
		return
	}
	if state, err := worker.Ledger(ctx); err == nil {
		s.journal.Add(attach.Entry{Event: attach.Leads, Job: jobName, Leader: training.LeadingWorker(&state)})
	}
}

// save does the work of a finished job's leader, and returns [client.ErrDone] unless the script is killed.
func (s script) save(ctx context.Context) error {
	s.w.mayEnd.Store(true)
	s.journal.Add(attach.Entry{Event: attach.Led, Job: jobName})
	saves := &s.w.saves
	saves.last.Store(s.boot)
	saves.begun.Add(1)
	for range saves.takes / time.Second {
		if !admin.Sleep(ctx, time.Second) || s.fault.CompareAndSwap(killedInSave, healthy) {
			return killedProcess()
		}
	}
	if s.fault.Load() != failsToSave {
		saves.done.Add(1)
	}
	return client.ErrDone
}

// subscriber is a launcher that listens to the others.
type subscriber struct {
	pattern string
	receive func(string, []byte)
	inbox   chan func()
}

func (l memoryLink) announce(subject string, data []byte) {
	for key := range l.subscribers.Range {
		if s := key.(*subscriber); l.isConnected() && comm.MatchesAny([]string{s.pattern}, subject) {
			s.inbox <- func() { s.receive(subject, data) }
		}
	}
}

func (l memoryLink) listen(pattern string, receive func(string, []byte)) {
	s := &subscriber{pattern, receive, make(chan func(), 1000)}
	l.subscribers.Store(s, nil)
	go func() {
		defer l.subscribers.Delete(s)
		for {
			select {
			case deliver := <-s.inbox:
				deliver()
			case <-l.alive.Done():
				return
			}
		}
	}()
}

func (memoryLink) answer(string, func() string) {}
