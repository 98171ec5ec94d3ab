package training

import (
	"cmp"
	"context"
	"errors"

	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/bridge/board"
	"tributary/comm"
)

// noSubmission names the board of scripts that have not joined their job yet.
const noSubmission = "none"

// boardState connects the parent to a [board.Board]. A parent starts a child for nothing else, so the board outlives the
// job's session, and its messages share no connection with heartbeats.
type boardState struct {
	*Core
	board *board.Board
}

// needsBoard is the [attach.Guard] of an operation on the board.
func (b *boardState) needsBoard(op string) error {
	if b.board == nil {
		return attach.ErrUsage.Errorf("%q before board", op)
	}
	return nil
}

type boardRequest struct {
	Name       string `json:"name"` // of the job
	Submission string `json:"submission"`
}

// open joins the board of a job.
func (b *boardState) open(ctx context.Context, q *boardRequest) error {
	submission := cmp.Or(q.Submission, noSubmission)
	if err := cmp.Or(comm.ValidToken(q.Name), comm.ValidToken(submission)); err != nil {
		return attach.ErrUsage.Wrap(err)
	}
	err := b.checkJob(ctx, q)
	if err == nil {
		b.board, err = board.Open(ctx, comm.Raw(b.Control), q.Name, submission, b.Reader().Name)
	}
	return err
}

// checkJob refuses a job that the credentials do not allow. It also refuses a federated one, because sites must not see
// each other's results.
func (b *boardState) checkJob(ctx context.Context, q *boardRequest) error {
	if q.Submission == "" && b.WorkerFile != nil { // Reading the record would wait for a job that may never exist.
		return b.WorkerFile.Check(q.Name, "")
	}
	limited, cancel := context.WithTimeout(ctx, b.Patience)
	defer cancel()
	rec, err := b.readRecord(limited, q.Name)
	if err != nil && !errors.Is(err, admin.ErrNoJob) {
		return err
	}
	if err == nil && rec.Spec.IsFederated() {
		return attach.ErrUsage.Errorf("job %q is federated, and its sites share no results with each other", q.Name)
	}
	return nil
}

type postRequest struct {
	board.Post
	// Sizes describes the results, which follow each other from the start of region 0.
	Sizes []struct {
		Batch int    `json:"batch"`
		Bytes uint32 `json:"bytes"`
	} `json:"results"`
}

func (b *boardState) post(_ context.Context, q *postRequest) error {
	q.Results = map[int][]byte{}
	at := int64(0)
	for _, r := range q.Sizes {
		q.Results[r.Batch] = make([]byte, r.Bytes)
		if err := b.Conn.Memory.Read(q.Results[r.Batch], at); err != nil {
			return err
		}
		at += int64(r.Bytes)
	}
	b.board.Post(q.Post)
	return nil
}

type postsRequest struct {
	Wanted []board.Key `json:"wanted"`
	Wait   bool        `json:"wait"`
}

// placedResult says where a result is in region 0.
type placedResult struct {
	board.Key
	At    int64 `json:"at"`
	Bytes int   `json:"bytes"`
}

type postsReply struct {
	Notes   map[string]string `json:"notes,omitempty"`
	Results []placedResult    `json:"results,omitempty"`
}

func (b *boardState) posts(_ context.Context, q *postsRequest) (postsReply, error) {
	news := b.board.Read(q.Wanted, q.Wait)
	reply, at := postsReply{Notes: news.Notes}, int64(0)
	for _, r := range news.Results {
		if err := b.Conn.Memory.Write(r.Data, at); err != nil {
			return reply, err
		}
		reply.Results = append(reply.Results, placedResult{r.Key, at, len(r.Data)})
		at += int64(len(r.Data))
	}
	return reply, nil
}
