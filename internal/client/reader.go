package client

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/internal/core/ledger"
	"tributary/job"
	"tributary/job/plan"
	"tributary/optim"
)

// Reader has the fields of [tributary/client.Reader], which explains them.
type Reader struct {
	Data, Control comm.Conn
	Name          string
}

func (r Reader) name() string {
	return cmp.Or(r.Name, comm.CredsOf(r.Control).WorkerName(), readerName())
}

// Fetch implements [tributary/client.Reader.Fetch].
func (r Reader) Fetch(ctx context.Context, p *plan.Pipeline) (*Snapshot, error) {
	return fetchPoint(ctx, r.Data, r.Control, p, optim.Eval, r.name())
}

// FetchSlot is the function [FetchSlot] under the reader's name.
func (r Reader) FetchSlot(ctx context.Context, p *plan.Pipeline, i int) (*Snapshot, error) {
	return fetchPoint(ctx, r.Data, r.Control, p, role.Slots+optim.Point(i), r.name())
}

// Record implements [tributary/client.Reader.Record].
func (r Reader) Record(ctx context.Context, name string) (*job.Record, error) {
	var rec *job.Record
	request := wire.Header{Kind: wire.Join, Job: name, Text: ownVersions}
	wire.RecordOnly{}.Put(&request)
	err := r.ask(ctx, &request, func(m *wire.Message) (done bool, err error) {
		if _, mine := wire.RecordOnlyOf(&m.Header); m.Kind != wire.Welcome || !mine || m.Code == wire.ErrBusy {
			return false, nil
		}
		if err = m.Err(); err == nil {
			rec, err = job.DecodeRecord(m.Tail)
		}
		return true, err
	})
	return rec, err
}

// State asks the job's coordinator for its decisions, and returns the state that they produce.
func (r Reader) State(ctx context.Context, name string) (ledger.State, error) {
	var decisions ledger.Follower
	request := wire.Header{Kind: wire.AskNews, Job: name, Seq: 1}
	err := r.ask(ctx, &request, func(m *wire.Message) (bool, error) {
		if m.Kind != wire.News {
			return false, nil
		}
		decisions.NoteExists(m.Seq)
		for range decisions.Read(m.Tail) {
		}
		request.Seq = decisions.N + 1
		return len(m.Tail) == 0 && !decisions.Behind(), nil // a message without decisions has their total number
	})
	return decisions.State, err
}

// ask sends request to its job's coordinator at growing intervals, and passes the coordinator's messages to handle
// until that is done. handle may change the request.
func (r Reader) ask(ctx context.Context, request *wire.Header, handle func(*wire.Message) (done bool, err error)) error {
	name, inbox := request.Job, make(chan *wire.Message, 16)
	request.Worker = r.name()
	if err := cmp.Or(comm.ValidToken(name), comm.CredsOf(r.Control).CheckWorker(name, request.Worker)); err != nil {
		return fmt.Errorf("read a job: %w", err)
	}
	for _, subject := range []string{comm.WorkerSubject(name, request.Worker), comm.DecisionsSubject(name)} {
		sub, err := r.Control.Subscribe(subject, func(_ string, m *wire.Message) {
			select {
			case inbox <- m:
			default: // the request is repeated
				m.Release()
			}
		})
		if err != nil {
			return fmt.Errorf("read job %q: %w", name, err)
		}
		defer sub.Unsubscribe() // fails only when the connection has ended
	}
	retry := time.NewTimer(0)
	defer retry.Stop()
	for wait := again / 4; ; {
		select {
		case <-retry.C:
			if err := r.Control.Publish(comm.CoordSubject(name, request.Worker), request, nil); comm.Never(err) {
				return fmt.Errorf("read job %q: %w", name, err)
			}
			retry.Reset(wait)
			wait = min(2*wait, time.Second)
		case m := <-inbox:
			done, err := handle(m)
			if m.Release(); err != nil {
				return fmt.Errorf("read job %q: %w", name, err)
			} else if done {
				return nil
			}
		case <-ctx.Done():
			return fmt.Errorf("the coordinator of job %q does not answer: %w", name, ctx.Err())
		}
	}
}
