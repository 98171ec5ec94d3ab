package training

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/internal/core/watch"
)

// programKey is the suffix of [admin.DataKey] under which a job keeps a [program].
const programKey = ".program"

// program describes the data and the frozen weights of a script that is about to push for the first time.
type program struct {
	Topic  string            `json:"topic"` // Each topic has its own first script.
	Other  bool              `json:"other"` // The program is not that of the script that has asked.
	Step   uint64            `json:"step"`
	Facts  map[string]string `json:"facts"`
	Worker string            `json:"worker"`
}

// firstProgram returns the program of the first live script that has begun at the same step, which may be q itself. It
// also returns q without the store, because training needs none. The scripts then compare themselves after the step.
func (m *membership) firstProgram(ctx context.Context, q *program) (*program, error) {
	if m.WorkerFile != nil {
		return q, nil
	}
	ctx, cancel := context.WithTimeout(ctx, launchQuestions*launchPatience)
	defer cancel()
	auth, err := m.Authority(ctx)
	if err != nil {
		return q, nil
	}
	q.Worker = m.Name
	own, _ := json.Marshal(q) // Strings and numbers always encode.
	key := admin.DataKey(m.record) + programKey + q.Topic
	for {
		stored, err := auth.Get(ctx, key)
		if err != nil && !errors.Is(err, authority.ErrNotFound) {
			return q, nil
		}
		var first program
		if json.Unmarshal(stored.Value, &first) == nil && first.Step == q.Step && first.Worker != q.Worker && m.isAlive(ctx, first.Worker) {
			first.Other = true
			return &first, nil
		}
		if _, err := auth.CAS(ctx, authority.Op{Key: key, Value: own, Expect: stored.Revision}); !errors.Is(err, authority.ErrConflict) {
			return q, nil
		}
	}
}

// isAlive reports whether the coordinator knows a live worker of this name, or such a process of a shared worker.
func (m *membership) isAlive(ctx context.Context, name string) bool {
	status, err := admin.StatusOf(ctx, comm.Raw(m.Control), m.record)
	return err == nil && slices.ContainsFunc(status.Workers, func(w watch.Worker) bool {
		return w.Alive && (w.Name == name || slices.ContainsFunc(w.Processes, func(p watch.Process) bool { return p.Name == name }))
	})
}
