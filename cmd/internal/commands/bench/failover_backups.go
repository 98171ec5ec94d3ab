package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"tributary/cmd/internal/frontend/cli"
	"tributary/internal/builtin/curves"
	"tributary/internal/core/watch"
)

// highest returns the highest step that any shard has reported.
func highest(s *watch.Status) (step uint64) {
	for _, x := range s.Shards {
		step = max(step, x.Hi)
	}
	return step
}

// killToNewStep kills a server, and returns the time until every shard is past the highest step that any shard had
// reached before the failover or rollback. It calls the function in its last argument right after the kill.
func (b *testbed) killToNewStep(victim string, then func() error) (time.Duration, error) {
	before, began := b.last, time.Now()
	if err := errors.Join(b.servers[victim].Process.Kill(), then()); err != nil {
		return 0, err
	}
	old, recovered := before.Step, false
	err := b.until(func(s *watch.Status) bool {
		if !recovered { // Until the recovery, keep raising old: a new coordinator reports steps only once shards tell it.
			old = max(old, highest(s))
			recovered = s.Timeline > before.Timeline || s.Failovers > before.Failovers && highest(s) >= before.Step
		}
		return recovered && s.Step > old
	})
	return time.Since(began), err
}

// rollBack waits for a checkpoint of a job without backups, kills a server, and starts another in its place. It returns
// the time from the kill until the job is past the step that it had reached before the rollback.
func (b *testbed) rollBack(victim string) (time.Duration, error) {
	if err := b.until(func(s *watch.Status) bool { return s.Cut.Timeline == s.Timeline }); err != nil {
		return 0, err
	}
	return b.killToNewStep(victim, b.join)
}

// killAndRepair kills a server of a job with backups, and restarts the server once the job advances again. failover is
// the time from the kill to that advance. repair is the longest time between steps while shards get new backups.
func (b *testbed) killAndRepair(victim string) (failover, repair time.Duration, err error) {
	if err := b.runFor(time.Second / 2); err != nil {
		return 0, 0, err
	}
	if failover, err = b.killToNewStep(victim, func() error { return nil }); err != nil {
		return 0, 0, err
	}
	if err := b.serve(victim); err != nil {
		return 0, 0, err
	}
	timeline, handovers := b.last.Timeline, b.last.Handovers
	repair, err = b.longestPause(func(s *watch.Status) bool {
		return (s.Timeline > timeline || s.Handovers > handovers) && s.WithoutBackup == nil
	})
	if err == nil && b.last.Rollbacks > 0 {
		err = fmt.Errorf("the job rolled back after the kill of %s, although it has backups", victim)
	}
	return failover, repair, err
}

func (b *testbed) failOver(victim string) (time.Duration, error) {
	took, _, err := b.killAndRepair(victim)
	return took, err
}

func (b *testbed) repair(victim string) (time.Duration, error) {
	_, took, err := b.killAndRepair(victim)
	return took, err
}

// plotFailover writes a plot into the folder dir: the built-in job's throughput around the loss of a server, with and
// without backups. The server is not restarted. Once timeouts.replace has passed, the job with backups creates new
// backups, and the job without them rolls back to a checkpoint.
func plotFailover(ctx context.Context, dir string) error {
	panel := curves.Panel{Label: "new steps per second", Aside: true}
	for _, set := range []string{withBackups, "replicas=1"} {
		fmt.Fprintf(os.Stderr, "plot: a kill with %s\n", set)
		line := curves.Line{Name: set}
		if err := withTestbed(ctx, "", []string{set}, func(b *testbed) error { return b.traceKill(&line) }); err != nil {
			return fmt.Errorf("plot: %w", err)
		}
		panel.Lines = append(panel.Lines, line)
	}
	path := filepath.Join(dir, "failover.svg")
	if err := curves.Chart(path, "seconds since the kill", false, panel); err != nil {
		return err
	}
	fmt.Fprintln(cli.Out, "plot", path)
	return nil
}

// traceKill kills a server that does not run the coordinator, and adds the throughput before and after that to line.
// Steps that are repeated after a rollback do not count.
func (b *testbed) traceKill(line *curves.Line) error {
	const before, after, window = 3 * time.Second, 15 * time.Second, 400 * time.Millisecond
	if err := b.runFor(time.Second); err != nil {
		return err
	}
	victim, err := b.victim(false)
	if err != nil {
		return err
	}
	kill, step, at := time.Now().Add(before), b.last.Step, time.Now()
	record := func(end time.Time) error {
		return b.until(func(s *watch.Status) bool {
			if took := time.Since(at); took >= window {
				reached := max(step, s.Step)
				line.X = append(line.X, at.Add(took/2).Sub(kill).Seconds())
				line.Y = append(line.Y, float64(reached-step)/took.Seconds())
				step, at = reached, time.Now()
			}
			return time.Now().After(end)
		})
	}
	return errors.Join(record(kill), b.servers[victim].Process.Kill(), record(kill.Add(after)))
}
