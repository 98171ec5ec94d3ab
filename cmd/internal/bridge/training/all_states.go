package training

import (
	"context"
	"slices"

	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/client"
)

type statesRequest struct {
	Name  string `json:"name"`  // of a job that has ended; without it, the joined job is read at Step
	Ranks int    `json:"ranks"` // the number of ranks to read, from rank 0
	Step  uint64 `json:"step"`
}

type statesReply struct {
	stateReply          // the heads, one after the other
	Lengths    []int    `json:"lengths"`
	Norm       *float64 `json:"grad_norm,omitempty"`
}

// allStates returns the heads of several ranks' states, and the norm of the gradient in the update before them.
func (s *Session) allStates(ctx context.Context, q *statesRequest) (r statesReply, err error) {
	x, err := s.readStates(ctx, q)
	if err != nil {
		return r, err
	}
	r.Norm = x.Norm
	for _, head := range x.Heads {
		r.Lengths = append(r.Lengths, len(head))
	}
	r.stateReply, err = s.states.passHeads(slices.Concat(x.Heads...))
	return r, err
}

func (s *Session) readStates(ctx context.Context, q *statesRequest) (x client.States, err error) {
	pipe := s.pipe
	if q.Name == "" {
		err = s.needsJob("states")
	} else {
		pipe, err = s.await(ctx, q.Name)
	}
	switch {
	case err != nil:
		return x, err
	case q.Ranks < 1 || q.Ranks > pipe.Ranks:
		return x, attach.ErrUsage.Errorf("the states of %d of %d ranks", q.Ranks, pipe.Ranks)
	case q.Name == "":
		return s.steps.LoadStates(ctx, q.Ranks, q.Step)
	}
	ctx, cancel := context.WithTimeout(ctx, s.DownloadTime(0))
	defer cancel()
	return s.Reader().FetchStates(ctx, pipe, q.Ranks)
}
