package launch

import (
	"crypto/rand"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"github.com/gofrs/flock"
)

// nameFile is the file in clusterDir that has the launcher's lasting name.
const nameFile = "worker-name"

var validName = regexp.MustCompile(`^run-[a-z2-7]{8}$`)

// lastingName is the name after which a launcher's workers are called in a job with on_loss: wait; see
// [attach.ProcessName]. The same command gets the same name again, so such a job also resumes after Ctrl-C.
type lastingName struct {
	text string
	// These are set for a launcher that has joined a cluster, and keeps its name in a temporary file.
	lock  *flock.Flock
	isNew bool
}

func (c *Cmd) takeName() lastingName {
	switch {
	case c.list != nil: // A replacement with an empty disk takes the same place in the list.
		return lastingName{text: c.place.Prefix + "run"}
	case c.joins():
		return takeGuestName(fmt.Sprintln(c.At(), c.Job, c.Nproc))
	}
	text, _ := readOrMakeName(filepath.Join(c.Dir, clusterDir, nameFile))
	return lastingName{text: text}
}

// takeGuestName returns a name for a launcher without a folder. Equal commands that run at once lock different files.
func takeGuestName(command string) lastingName {
	for n := 1; ; n++ {
		path := filepath.Join(os.TempDir(), fmt.Sprintf("tributary-%d-%08x-%d.name", os.Getuid(), crc32.ChecksumIEEE([]byte(command)), n))
		lock := flock.New(path, flock.SetFlag(os.O_CREATE|os.O_RDWR|syscall.O_NOFOLLOW))
		free, err := lock.TryLock()
		if err != nil { // The name then lasts as long as this launcher.
			return lastingName{text: newName()}
		}
		if free {
			text, isNew := readOrMakeName(path)
			return lastingName{text, lock, isNew}
		}
	}
}

func newName() string { return "run-" + strings.ToLower(rand.Text()[:8]) }

// readOrMakeName returns the name in a file. If the file has none, it writes a new name there and reports that.
func readOrMakeName(path string) (name string, isNew bool) {
	if text, _ := os.ReadFile(path); validName.Match(text) {
		return string(text), false
	}
	name = newName()
	_ = os.WriteFile(path, []byte(name), 0o600) // The name then lasts as long as this launcher.
	return name, true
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
