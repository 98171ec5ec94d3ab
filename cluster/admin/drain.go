package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/cluster/authority"
	"tributary/internal/core/watch"
)

// drainPatience is how long [Drain] tolerates a problem that needs an operator before it fails.
const drainPatience = 10 * time.Second

// obstacleTime limits the search for such a problem, so that the drain does not lapse between two requests.
const obstacleTime = 3 * time.Second

// Drain moves all jobs and checkpoints off a node and waits for that. It calls waiting every few seconds with
// what is left. It fails, with the cause, if a job cannot move without losing steps or a checkpoint cannot be copied.
// The node then takes shards again after a few seconds.
func Drain(ctx context.Context, nc *nats.Conn, a authority.Authority, node string, waiting func(string)) error {
	servers, err := Servers(ctx, a)
	if err != nil {
		return err
	}
	var names []string
	for _, s := range servers {
		names = append(names, s.Name)
	}
	if !slices.Contains(names, node) {
		return fmt.Errorf("no server %q is alive: there is %s", node, cmp.Or(strings.Join(names, ", "), "none"))
	}
	if !slices.ContainsFunc(servers, func(s Server) bool { return s.Name != node && !s.Leaving && s.Unfit == "" }) {
		return fmt.Errorf("no other server could take the jobs of %s: start one with tributary serve", node)
	}
	told, checked, unblocked := time.Now(), time.Now(), time.Now()
	for {
		var d Drained
		if err := Ask(ctx, nc, node, "drain", nil, &d); err != nil || len(d.Needs) == 0 {
			return err
		}
		left := strings.Join(d.Needs, ", and ")
		if time.Since(checked) >= time.Second {
			checked = time.Now()
			switch why := obstacle(ctx, &d, nc, a, node); {
			case why == "":
				unblocked = checked
			case checked.Sub(unblocked) >= drainPatience:
				return fmt.Errorf("%s is not drained, and stays in service: %s", node, why)
			}
		}
		if time.Since(told) >= tellEvery {
			told = time.Now()
			waiting(fmt.Sprintf("waiting for %s: %s", node, left))
		}
		if !Sleep(ctx, 100*time.Millisecond) {
			return fmt.Errorf("%s was not drained in time, and stays in service: %s; tributary status JOB says why", node, left)
		}
	}
}

// obstacle returns a description of the problem that keeps the drain from finishing without an operator, with advice,
// or "" if there is none.
func obstacle(ctx context.Context, d *Drained, nc *nats.Conn, a authority.Authority, node string) string {
	const again = "and drain it again"
	if d.Trouble != "" {
		return fmt.Sprintf("%s; free space there or add a server, %s", d.Trouble, again)
	}
	ctx, cancel := context.WithTimeout(ctx, obstacleTime)
	defer cancel()
	for _, name := range d.Jobs {
		rec, err := Job(ctx, a, name)
		if err != nil {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, answerTime)
		s, err := StatusOf(limited, nc, rec)
		cancel()
		switch w := s.WaitingFor; {
		case err != nil: // its coordinator may be moving
		case s.CannotMove != "":
			return fmt.Sprintf("job %q cannot move: %s; start another server, %s", name, s.CannotMove, again)
		case w.Progressing() || s.ExpectsFailover():
		case w != nil && w.Kind == watch.ForCheckpoint && slices.Contains(w.Names, node):
			return fmt.Sprintf("job %q cannot move: %s; repair the disk, %s. If you stop %s instead, %s", name, w.Text, again, node, afterLossOf(&s, node))
		case w != nil && (w.Kind == watch.ForCheckpoint && len(w.Names) > 0 || w.Kind == watch.ForBroker):
			return fmt.Sprintf("job %q cannot move, because it waits for %s; repair that, %s", name, w.Text, again)
		}
	}
	return ""
}

// afterLossOf says what happens to a job if a server ends without having been drained.
func afterLossOf(s *watch.Status, node string) string {
	unprotected := func(x watch.Shard) bool { return x.Node == node && x.Backup == "" }
	if s.Replicas < 2 || slices.ContainsFunc(s.Shards, unprotected) {
		return fmt.Sprintf("the job goes back to its checkpoint at step %d", s.Checkpoint)
	}
	return "the other replicas of its shards continue, and no step is lost"
}
