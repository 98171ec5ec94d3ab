package node

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"tributary/internal/test/bubble"
)

func TestDiskErrorsCountLikeAHang(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := &Node{opts: Options{Dir: filepath.Join(t.TempDir(), "missing")}}
		disk, now := diskTrial{try: n.tryDisk}, time.Duration(0)
		after := func(d time.Duration) (time.Duration, error) {
			for end := now + d; now < end; now += fitnessTick {
				disk.tick(now)
				synctest.Wait()
			}
			trial, err := disk.tick(now)
			return trial.Stuck, err
		}
		if stuck, err := after(31 * time.Second); stuck != now || err != syscall.ENOENT {
			t.Errorf("stuck for %v of %v: %v", stuck, now, err)
		}
		noError(t, os.Mkdir(n.opts.Dir, 0o700))
		if stuck, err := after(diskTrialEvery); stuck > diskTrialEvery || err != nil {
			t.Errorf("after the repair: stuck for %v: %v", stuck, err)
		}
	})
}

// The disk of the server that would get the next job fails while no job exists.
func TestIdleServerFindsItsFailedDisk(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("SKIPPED: Windows cannot rename a folder with open files")
	}
	inIdleHall(t, func(h *idleHall) {
		t, n := h.t, h.nodes["ps-1"]
		noError(t, os.Rename(n.opts.Dir, n.opts.Dir+".away"))
		<-time.After(31 * time.Second) // in virtual time
		if err := n.Ready(); err == nil || !strings.Contains(err.Error(), "writes to its disk fail") {
			t.Errorf("the server's health is %v", err)
		}
		if h.submit("new", 5); slices.Contains(h.rec.Owners, "ps-1") || h.rec.Coordinator == "ps-1" {
			t.Errorf("the job is placed on %v, and %s coordinates it", h.rec.Owners, h.rec.Coordinator)
		}
		synctest.Wait()
		noError(t, os.RemoveAll(n.opts.Dir)) // The server has made it again for the label of the new job.
		noError(t, os.Rename(n.opts.Dir+".away", n.opts.Dir))
		h.await("the repaired server is fit", func() bool { return n.Ready() == nil })
	})
}

func TestFailedWrites(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("SKIPPED: only Linux refuses a huge file without filling the disk")
	}
	const huge = 1 << 60
	errWrite := errors.New("the write failed")
	for name, c := range map[string]struct {
		bytes, freed int64
		ago          time.Duration
		written      bool
		want         error
	}{
		"the writer still tries":      {bytes: 1, want: errWrite},
		"the writer has succeeded":    {bytes: huge, written: true},
		"the file would not fit":      {bytes: huge, ago: time.Hour, want: syscall.ENOSPC},
		"the file would fit":          {bytes: 1, ago: time.Hour},
		"only the job has freed room": {bytes: 1, freed: huge, ago: time.Hour, want: syscall.ENOSPC},
	} {
		bubble.Test(t, func(t *testing.T) { // The clock stands still.
			var f failedWrites
			dir := t.TempDir()
			f.failed(dir, 0, c.bytes, errWrite)
			f.latest.at = f.latest.at.Add(-c.ago)
			f.latest.held += c.freed
			if c.written {
				f.succeeded(0)
			}
			if err := f.retry(dir); err != c.want {
				t.Errorf("%s: %v, want %v", name, err, c.want)
			}
		})
	}
}

func TestRepeatedWriteErrorsAreEqual(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing")
	first, second := withoutTempName(tryFile(missing, nil)), withoutTempName(tryFile(missing, nil))
	if first.Error() != second.Error() {
		t.Errorf("%v, and then %v", first, second)
	}
}
