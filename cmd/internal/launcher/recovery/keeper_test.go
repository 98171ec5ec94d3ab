package recovery

import (
	"bytes"
	"encoding/json"
	"errors"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"tributary/cmd/internal/launcher/machines"
)

// cannedFile implements [Files] with a launcher that gives one answer to every request.
type cannedFile struct {
	Files
	size    int64
	content []byte
}

func (c cannedFile) DialFiles(string) (net.Conn, error) {
	ours, theirs := net.Pipe()
	go func() {
		defer theirs.Close()
		if json.NewDecoder(theirs).Decode(new(fileRequest)) == nil && json.NewEncoder(theirs).Encode(fileAnswer{Size: c.size}) == nil {
			theirs.Write(c.content)
		}
	}()
	return ours, nil
}

func TestFailedFetchKeepsTheOlderBackup(t *testing.T) {
	inRun(t, 2, func(r *run) {
		r.keepFirstBackups()
		m := r.machines[1]
		backup, err := os.ReadFile(m.backupPath())
		r.check(err)
		described := m.describeLocalBackup("fit")
		fetch := func(size int64, content []byte) error {
			f := newFetcher(&Keeper{m: m.Machine, files: cannedFile{size: size, content: content}})
			return f.fetchBackup(r.Context(), machines.Fetch{Job: machines.SeenJob{Name: "fit", Submission: described.Submission}, Backup: described.Checkpoint})
		}
		size := int64(len(backup))
		r.check(fetch(size, backup))
		if _, known := freeBytes(m.Folder.Dir); known && !errors.Is(fetch(1<<60, backup), syscall.ENOSPC) {
			r.Error("a backup is fetched without room for it")
		}
		damaged := bytes.Clone(backup)
		damaged[bytes.LastIndex(damaged, []byte("gen-"))+len("gen-")]++
		if fetch(size, backup[:size/2]) == nil || fetch(size, damaged) == nil {
			r.Error("a damaged backup is accepted")
		}
		if err := newFetcher(&Keeper{m: m.Machine}).fetch(r.Context(), machines.Fetch{Job: machines.SeenJob{Name: "../fit"}}); err == nil {
			r.Error("a path is accepted as a job's name")
		}
		described.Checkpoint.Step++
		r.fails(fetch(size, backup), "another backup")
		if got := m.backupStep(); got != described.Step {
			r.Errorf("the machine has a backup of step %d, want %d", got, described.Step)
		}
	})
}

func TestSharedFolderTakesNoFiles(t *testing.T) {
	for notes, want := range map[int]bool{1: true, 2: false} {
		m := Machine{Folder: machines.Folder{Dir: t.TempDir()}}
		for place := range notes {
			if err := (machines.Folder{Dir: m.Folder.Dir, Place: place}).Enrol(machines.Plan{Run: 5, Store: 5, Size: 2}); err != nil {
				t.Fatal(err)
			}
		}
		waiting := machines.State{Phase: machines.Meeting, Process: machines.Process{KnownRun: 5}}
		if got := (&stockReader{m: m}).read(machines.Status{View: machines.View{waiting, waiting}, Accepted: true}); got.Takes != want {
			t.Errorf("a folder with %d of 2 places takes files: %v", notes, got.Takes)
		}
	}
}

func TestStatusSaysHowManyMachinesANewStoreNeeds(t *testing.T) {
	for least, want := range map[int]string{0: "a new one needs all machines", 3: "a new one needs 3 machines, with 2 of the first 3"} {
		empty := machines.State{Phase: machines.Meeting, Process: machines.Process{MinMachines: least}}
		s := machines.Status{View: machines.View{empty, empty, {}, {}}, Hosts: machines.List{"a", "b", "c", "d"}}
		if got := waitForBrokers(s).Text; !strings.HasSuffix(got, want) {
			t.Errorf("--min-machines %d: got %q", least, got)
		}
	}
}

func TestNoticeOfTheSourceEndsThePauseOfAFailedFetch(t *testing.T) {
	x := machines.Fetch{From: "b"}
	f := newFetcher(&Keeper{})
	f.failed[x] = 1
	for phase, want := range map[machines.Phase]time.Duration{machines.Training: backupRetry, machines.Leaving: time.Second} {
		source := machines.State{Phase: phase, Process: machines.Process{Host: "b"}}
		if got := f.pauseAfter(x, machines.Status{View: machines.View{source}}); got != want {
			t.Errorf("with a source that is %s, the pause is %v, want %v", phase, got, want)
		}
	}
}
