package launch

import (
	"crypto/rand"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/gofrs/flock"
)

// nameFile is the file in clusterDir that has the launcher's lasting name.
const nameFile = "worker-name"

var validName = regexp.MustCompile(`^run-[a-z2-7]{8}$`)

// lastingName is the name after which a launcher's workers are called in a job with on_loss: wait; see
// [attach.ProcessName]. The same command gets the same name again, so such a job also resumes after Ctrl-C.
type lastingName struct {
	text     string
	unstored error // why the next launcher will not find the name
	isNew    bool
	lock     *flock.Flock // of the temporary file in which a launcher that has joined a cluster keeps its name
}

func (c *Cmd) takeName() lastingName {
	switch {
	case c.list != nil: // A replacement with an empty disk takes the same place in the list.
		return lastingName{text: c.place.Prefix + "run"}
	case c.joins():
		return takeGuestName(fmt.Sprintln(c.At(), c.Job, c.Nproc))
	}
	return readOrMakeName(filepath.Join(c.Dir, clusterDir, nameFile))
}

// takeGuestName returns a name for a launcher without a folder. Equal commands that run at once lock different files.
func takeGuestName(command string) lastingName {
	for n := 1; ; n++ {
		path := filepath.Join(os.TempDir(), fmt.Sprintf("tributary-%d-%08x-%d.name", os.Getuid(), crc32.ChecksumIEEE([]byte(command)), n))
		lock := flock.New(path, flock.SetFlag(os.O_CREATE|os.O_RDWR|noFollow))
		free, err := lock.TryLock()
		if err != nil {
			return lastingName{text: newName(), unstored: err}
		}
		if free {
			name := readOrMakeName(path)
			name.lock = lock
			return name
		}
	}
}

func newName() string { return "run-" + strings.ToLower(rand.Text()[:8]) }

// readOrMakeName returns the name in a file. If the file has none, it writes a new name there.
func readOrMakeName(path string) lastingName {
	if text, _ := os.ReadFile(path); validName.Match(text) {
		return lastingName{text: string(text)}
	}
	text := newName()
	return lastingName{text: text, isNew: true, unstored: os.WriteFile(path, []byte(text), 0o600)}
}

// warnOfUnstoredName warns once if a job waits for workers whose names will not outlast this launcher.
func (w *watcher) warnOfUnstoredName() {
	jobs := w.waitingJobs()
	if w.name.unstored == nil || len(jobs) == 0 {
		return
	}
	w.warnsOfName.Do(func() {
		w.l.out.say("warning: job %q has on_loss: wait, but the names of these workers are not stored, so it would wait for them "+
			"after this launcher has ended: %v; make that file writable, or pass worker= in the script", slices.Min(jobs), w.name.unstored)
	})
}

// release unlocks a temporary file, and removes it unless a job may wait for the name.
func (n lastingName) release(wasUsed bool) {
	if n.lock == nil {
		return
	}
	if n.isNew && !wasUsed {
		_ = os.Remove(n.lock.Path()) // A file that stays does no harm.
	}
	_ = n.lock.Unlock()
}
