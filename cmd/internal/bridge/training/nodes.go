package training

import (
	"context"

	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/client"
	"tributary/job"
)

// OpenNodes creates or joins a decentralized job as the request "open" does. It returns the parent's worker, which the
// session closes, and the job's record.
func (s *Session) OpenNodes(ctx context.Context, q *OpenRequest) (*client.Worker, *job.Record, error) {
	q.nodes = true
	_, err := s.open(ctx, q)
	return s.worker, s.record, err
}

// refuseNodesField returns an error if a parent that pushes gradients has described a decentralized job. Python passes
// an unknown keyword as a hyper-parameter.
func refuseNodesField(q *OpenRequest) error {
	if !q.nodes && (q.names("decentralized") || q.names("optimizer", "hyper", "decentralized")) {
		return attach.ErrUsage.Errorf("decentralized: %s", nodesAdvice)
	}
	return nil
}

const nodesAdvice = "nodes are clients, which tributary.run_nodes trains"

// CheckNodes returns an error if only one of the job and the parent is about nodes. The servers would otherwise
// take gradients for parameters, or the reverse.
func CheckNodes(s *job.Spec, trainsNodes bool) error {
	switch {
	case !trainsNodes && s.IsDecentralized():
		return attach.ErrUsage.Errorf("job %q is decentralized: %s", s.Name, nodesAdvice)
	case trainsNodes && !s.HasOwnNodes():
		return attach.ErrOther.Errorf("job %q exists, and has no nodes that run your own code: choose another name", s.Name)
	}
	return nil
}
