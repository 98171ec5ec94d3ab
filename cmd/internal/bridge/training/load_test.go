package training

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/client"
	"tributary/internal/test/bubble"
	"tributary/job"
)

// scripted is a stepper that returns the given work, and then the end of the job.
type scripted struct {
	stepper
	work []client.Work
}

func (s *scripted) Pull(context.Context) (w client.Work, err error) {
	if len(s.work) == 0 {
		return w, client.ErrDone
	}
	w, s.work = s.work[0], s.work[1:]
	return w, nil
}

func newJournal(t *testing.T) attach.Journal {
	path := filepath.Join(t.TempDir(), "journal")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	return attach.Journal(path)
}

func TestLoadDeclinesMoreThanTheLimit(t *testing.T) {
	work := func(step uint64, served int, ranks ...int) client.Work {
		return client.Work{Update: step + 1, Served: served, Ranks: ranks}
	}
	entry := func(event attach.Event, step uint64, ranks int) attach.Entry {
		return attach.Entry{Event: event, Job: "j", Step: step, Ranks: ranks, Share: 1}
	}
	// The script has pushed rank 1 in step 5 when it gets rank 0 too. The restarted process then takes rank 1.
	pulls := []client.Work{work(4, 1, 1), work(5, 1, 1), work(5, 2, 0), work(5, 2, 0), work(5, 1, 0), work(6, 1, 0), work(7, 1, 0)}
	for limit, want := range map[int][]attach.Entry{
		0: {entry(attach.Serves, 4, 1), entry(attach.Serves, 5, 2), entry(attach.Serves, 7, 1)},
		1: {entry(attach.Serves, 4, 1), entry(attach.Declines, 5, 2), entry(attach.Serves, 5, 2), entry(attach.Serves, 7, 1)},
	} {
		bubble.Test(t, func(t *testing.T) {
			journal, steps := newJournal(t), &scripted{work: pulls}
			if err := journal.Folder().SetLimit("j", limit); err != nil {
				t.Fatal(err)
			}
			l := newLoad(journal, &job.Record{Name: "j", Spec: &job.Spec{}}, 1)
			accepted := 0
			for _, err := l.pull(t.Context(), steps); err == nil; _, err = l.pull(t.Context(), steps) {
				accepted++
			}
			if got := journal.Entries(); !slices.Equal(got, want) || accepted != len(pulls)-2*limit {
				t.Errorf("limit %d: accepted %d, with the entries %+v", limit, accepted, got)
			}
		})
	}
}

func TestShare(t *testing.T) {
	for _, c := range []struct {
		machines               Machines
		ranks, bundle, workers int
		shared                 bool
		want                   int
	}{
		{ranks: 2, workers: 2, want: 1},
		{ranks: 3, workers: 2, want: 2},
		{ranks: 2, workers: 1, want: 2},
		{ranks: 4, bundle: 2, workers: 4, want: 2},
		{machines: Machines{Count: 2, Processes: 2}, ranks: 4, workers: 2, want: 1},
		{machines: Machines{Count: 2, Processes: 2}, ranks: 8, workers: 4, want: 2},
		{machines: Machines{Count: 2, Processes: 2}, ranks: 4, bundle: 2, workers: 2, shared: true, want: 1},
		{machines: Machines{Count: 4, Processes: 2}, ranks: 8, bundle: 4, workers: 2, shared: true, want: 2},
	} {
		if got := c.machines.share(&job.Spec{Ranks: c.ranks, Bundle: c.bundle}, c.workers, c.shared); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestOnlyAWaitingJobGetsLastingNames(t *testing.T) {
	journal := newJournal(t)
	if err := journal.Folder().SetName("run-a"); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		onLoss job.OnLoss
		chosen bool
		file   *WorkerFile
		want   string
	}{
		{onLoss: job.Reassign, want: "own"},
		{onLoss: job.Wait, chosen: true, want: "own"},
		{onLoss: job.Wait, file: &WorkerFile{Name: "own"}, want: "own"},
		{onLoss: job.Wait, want: "run-a-3"},
		{onLoss: job.Wait, file: &WorkerFile{}, want: "run-a-3-2"}, // The first worker is still there.
	} {
		s := unconnected(Options{Journal: journal, WorkerFile: c.file, Sharing: Sharing{Process: 3}})
		s.record = &job.Record{Name: "j", Spec: &job.Spec{OnLoss: c.onLoss}}
		q := &OpenRequest{Description: Description{Worker: "own"}, AnyName: !c.chosen}
		if s.keepName(q); q.Worker != c.want {
			t.Errorf("%+v: got %q", c, q.Worker)
		}
		if s.nameLock != nil {
			defer s.nameLock.Close()
		}
	}
}
