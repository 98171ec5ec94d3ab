package training

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/bridge/mirror"
	"tributary/comm"
)

// mirrorState connects the parent to a [mirror.Mirror]. As for a board, a parent starts a child for nothing else.
type mirrorState struct {
	*Core
	job    string
	mirror *mirror.Mirror
}

// needsMirror is the [attach.Guard] of an operation on the mirror.
func (m *mirrorState) needsMirror(op string) error {
	if m.mirror == nil {
		return attach.ErrUsage.Errorf("%q before mirror", op)
	}
	return nil
}

type mirrorRequest struct {
	Name       string `json:"name"` // of the job
	Submission string `json:"submission"`
	Folder     string `json:"folder"`
	Machine    string `json:"machine"`
}

// open joins the mirrors of a job. Its subject is closed to a worker's credentials, since checkpoints may be pickles.
func (m *mirrorState) open(ctx context.Context, q *mirrorRequest) (err error) {
	if err := cmp.Or(comm.ValidToken(q.Name), comm.ValidToken(q.Submission)); err != nil {
		return attach.ErrUsage.Wrap(err)
	}
	m.close()
	m.job = q.Name
	m.mirror, err = mirror.Open(ctx, comm.Raw(m.Control), "tb."+q.Name+".mirror."+q.Submission, q.Folder, q.Machine)
	return err
}

func (m *mirrorState) close() {
	if m.mirror != nil {
		m.mirror.Close()
	}
}

type keepRequest struct {
	mirror.Entry
	Path string `json:"path"`
}

// keep only warns of a failure, because the files are still on this machine.
func (m *mirrorState) keep(ctx context.Context, q *keepRequest) error {
	if err := m.mirror.Keep(ctx, q.Entry, q.Path); err != nil && ctx.Err() == nil {
		m.Conn.Warn(fmt.Sprintf("job %q: no other machine has a copy of %s: %v", m.job, q.Path, err))
	}
	return ctx.Err()
}

type fetchRequest struct {
	mirror.Wanted
	Path string `json:"path"`
}

type fetchReply struct {
	Path string `json:"path"`
}

func (m *mirrorState) fetch(ctx context.Context, q *fetchRequest) (fetchReply, error) {
	path, err := m.mirror.Fetch(ctx, q.Wanted, q.Path)
	return fetchReply{path}, err
}

type tellRequest struct {
	Note json.RawMessage `json:"note"`
}

func (m *mirrorState) tell(_ context.Context, q *tellRequest) error {
	m.mirror.Tell(q.Note)
	return nil
}

type toldReply struct {
	Notes []mirror.Note `json:"notes,omitempty"`
}

func (m *mirrorState) told(context.Context, *attach.None) (toldReply, error) {
	return toldReply{m.mirror.Notes()}, nil
}
