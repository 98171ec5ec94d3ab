package training

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/client"
	"tributary/job"
)

// declineFor is the pause after work that a script has declined. The next pull returns the ranks that it has then.
const declineFor = 100 * time.Millisecond

// load tells `tributary run` how many ranks a script serves, and declines more than the launcher's limit. A loop runs
// its code after step() once for each rank, and the launcher sets that limit when such code has failed. The launcher
// also ends the limit, so no script waits for ever. The zero value only pulls.
type load struct {
	journal attach.Journal
	last    attach.Entry // what the launcher knows

	update uint64 // of the latest work
	ranks  []int  // those that the script has been given for that update
	before int    // the number of ranks in the update before, whose last code runs after the next pull
}

// newLoad returns the load of a script that serves up to share ranks while no process is missing.
func newLoad(j attach.Journal, rec *job.Record, share int) load {
	if rec.Spec.IsFederated() { // Each round assigns its clients again.
		return load{}
	}
	return load{journal: j, last: attach.Entry{Job: rec.Name, Share: share}}
}

// shareOf returns the most ranks that the script serves if the job has all workers that the script expects.
func (s *Session) shareOf(q *Description) int {
	var described struct{ Workers int }
	_ = json.Unmarshal(q.Job, &described) // The job has been parsed before.
	return s.Machines.share(s.record.Spec, max(1, described.Workers), s.hostedScript != nil)
}

// share returns the most ranks of one script in a job, if a launcher starts the given number of workers. shared says
// that they are seats at one worker.
func (m Machines) share(s *job.Spec, workers int, shared bool) int {
	machines := max(1, m.Count)
	if m.Count > 0 {
		workers = min(workers, max(1, m.Processes))
	}
	ofWorker := func(all int) int { return max((s.RankCount()+all-1)/all, s.Bundle) }
	if shared {
		return (ofWorker(machines) + workers - 1) / workers
	}
	return ofWorker(machines * workers)
}

// pull returns the next work that the script accepts.
func (l *load) pull(ctx context.Context, steps stepper) (client.Work, error) {
	for {
		w, err := steps.Pull(ctx)
		if err != nil || l.journal == "" {
			return w, err
		}
		if !l.declines(&w) {
			l.report(attach.Serves, &w, l.count(&w))
			return w, nil
		}
		l.report(attach.Declines, &w, w.Served)
		admin.Sleep(ctx, declineFor)
	}
}

func (l *load) declines(w *client.Work) bool {
	if w.Served <= 1 {
		return false
	}
	limit := l.journal.Folder().Limit(l.last.Job)
	return limit > 0 && w.Served > limit
}

// count adds accepted work, and returns the number of ranks for which the script's code may run next. That can exceed
// w.Served: if the script has pushed one rank and is then left with another, it computes both in one step.
func (l *load) count(w *client.Work) int {
	if w.Update != l.update {
		l.update = w.Update
		l.before = len(l.ranks)
		l.ranks = l.ranks[:0]
	}
	l.ranks = append(l.ranks, w.Ranks...)
	slices.Sort(l.ranks)
	l.ranks = slices.Compact(l.ranks)
	return max(w.Served, len(l.ranks), l.before)
}

// report adds an entry to the journal, unless the last one says the same.
func (l *load) report(event attach.Event, w *client.Work, ranks int) {
	if event == l.last.Event && ranks == l.last.Ranks {
		return
	}
	l.last.Event = event
	l.last.Ranks = ranks
	l.last.Step = w.Update - 1
	l.journal.Add(l.last)
}
