package ctl

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/launcher/machines"
	"tributary/internal/core/watch"
)

func TestStatusOfAJobThatStands(t *testing.T) {
	folder := machines.Folder{Dir: t.TempDir()}
	locks := folder.Locks()
	wait := watch.Wait{Kind: watch.ForBroker, Names: []string{"b", "c"}, Text: "b and c", Hint: "It costs 5 steps."}
	text, err := json.Marshal(localrun.Absence{Machines: wait.Names, Jobs: map[string]localrun.Standing{"fit": {Wait: wait, Checkpoint: 7, Steps: 9}}})
	if err = errors.Join(err, locks.Take(), os.WriteFile(filepath.Join(folder.Launcher(), localrun.AbsenceFile), text, 0o600)); err != nil {
		t.Fatal(err)
	}
	var c StatusCmd
	c.Creds = filepath.Join(folder.Dir, "keys", "operator.creds")
	s, _ := (location{}).absence(&c.ClusterFlags).Status("fit")
	var out strings.Builder
	for _, c.JSON = range []bool{false, true} {
		err = errors.Join(err, c.printStanding(&out, s))
	}
	for _, want := range []string{"fit: stalled, step 7 of 9", "waiting for  b and c", wait.Hint, `"state":"unknown"`, `"needed_machines":["b","c"]`} {
		if err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("no %q in:\n%s%v", want, &out, err)
		}
	}
	if err := locks.Release(); err != nil || (location{}).absence(&c.ClusterFlags).Machines != nil {
		t.Errorf("the file of a dead launcher counts: %v", err)
	}
}

// In a shared folder, a frozen launcher keeps its lock, and its last report misses no machine.
func TestReportOfAFrozenLauncherIsIgnored(t *testing.T) {
	run := &localrun.Run{Dir: t.TempDir()}
	var paths []string
	for place, absent := range [][]string{nil, {"a", "c"}} {
		folder := machines.Folder{Dir: run.Dir, Place: place}
		locks := folder.Locks()
		must(t, locks.Take())
		defer locks.Release()
		text, err := json.Marshal(localrun.Absence{Machines: absent})
		paths = append(paths, filepath.Join(folder.Launcher(), localrun.AbsenceFile))
		must(t, errors.Join(err, os.WriteFile(paths[place], text, 0o600)))
	}
	for age, want := range map[time.Duration]int{time.Second: 0, machines.Silence - time.Second: 2} {
		now := time.Now().Add(-time.Hour) // by the file server's clock
		must(t, errors.Join(os.Chtimes(paths[0], now, now.Add(-age)), os.Chtimes(paths[1], now, now)))
		if got := run.Absence().Machines; len(got) != want {
			t.Errorf("beside a report that is %v old, the absent machines are %v", age, got)
		}
	}
}

// waitAsReplacement leaves in a run's folder what the launcher of a waiting replacement writes.
func waitAsReplacement(t *testing.T, name string) *machines.Locks {
	folder := machines.Folder{Dir: "runs/" + name}
	locks := folder.Locks()
	t.Cleanup(func() { must(t, locks.Release()) })
	wait := watch.Wait{Kind: watch.ForBroker, Names: []string{"b", "c"}, Text: "b and c"}
	text, err := json.Marshal(localrun.Absence{Machines: wait.Names, Servers: []string{"ps-4"},
		Jobs: map[string]localrun.Standing{name: {Wait: wait, NoRecord: true}}})
	must(t, err)
	locks.Mark()
	must(t, os.WriteFile(filepath.Join(folder.Launcher(), localrun.AbsenceFile), text, 0o600))
	return locks
}

func TestStatusOnAWaitingReplacement(t *testing.T) {
	makeRuns(t)
	expect := func(line, job string) {
		t.Helper()
		var c StatusCmd
		parseInto(t, &c, line)
		var got, want strings.Builder
		if run, job := onReplacement(&c.ClusterFlags, c.Job); run != nil {
			s, _ := run.Absence().Status(job)
			must(t, c.printStanding(&got, s))
		}
		if job != "" {
			want.WriteString("job          " + job + ": stalled\nwaiting for  b and c")
		}
		if !strings.HasPrefix(got.String(), want.String()) || (got.Len() == 0) != (job == "") || strings.Contains(got.String(), "checkpoint") {
			t.Errorf("status %s prints %q, want %q", line, &got, &want)
		}
	}
	train := waitAsReplacement(t, "train")
	expect("train", "train")
	expect("runs/train/", "train")
	expect("runs/train --nats other", "train")
	expect("runs/train/fit", "fit")
	expect("fit", "fit")
	expect("a", "") // Another run has this job.
	expect("train --nats other", "")

	waitAsReplacement(t, "second")
	expect("train", "train")
	expect("fit", "")
	must(t, train.Release())
	expect("runs/train", "")
}

// The server of another machine is still up, and may have steps that no checkpoint has.
func TestCommandsThatAWaitingReplacementRefuses(t *testing.T) {
	makeRuns(t)
	waitAsReplacement(t, "train")
	for command, want := range map[interface{ Run(context.Context) error }]string{
		&StopCmd{}: "add --force", &ModelCmd{}: "try another machine", &BackupCmd{}: "try another machine",
	} {
		parseInto(t, command, "train")
		if err := command.Run(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%T: got %v, want %q", command, err, want)
		}
	}
	if q := localrun.TakeEndRequest(machines.Folder{Dir: "runs/train"}.Launcher()); q != localrun.NoEnd {
		t.Errorf("the launcher has got the request %q", q)
	}
}

func TestWaitForTheStoreEndsWithTheLaunchersReport(t *testing.T) {
	makeRuns(t)
	at := location{active: &localrun.Run{Dir: "runs/train"}}
	early, late := at.untilStoreIsLost(t.Context(), nil, "train"), at.untilStoreIsLost(t.Context(), nil, "train")
	defer early.end()
	defer late.end()
	inTime := early.answered()
	waitAsReplacement(t, "train")
	if <-late.Done(); !late.isLost() || late.answered() || !inTime || early.Err() != nil {
		t.Errorf("the wait with an answer has ended with %v, and that without with %v", early.Err(), context.Cause(late))
	}
}
