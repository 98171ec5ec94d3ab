package attach

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"tributary/internal/base/atomicfile"
)

// RunFolder is the folder of the journals, which TRIBUTARY_RUN_FOLDER names. In it, `tributary run` leaves marks for
// the workers of its scripts. It is empty under other launchers, and then has no marks.
type RunFolder string

// nameMark is the file of [RunFolder.Name].
const nameMark = "worker-name"

// leavingMark is the file of [RunFolder.IsLeaving].
const leavingMark = "leaving"

func limitMark(job string) string { return "share-" + job }

// Folder returns the folder that holds the journal.
func (j Journal) Folder() RunFolder {
	if j == "" {
		return ""
	}
	return RunFolder(filepath.Dir(string(j)))
}

// Limit returns the most ranks of a job that a script accepts, or 0 if it accepts any number.
func (f RunFolder) Limit(job string) int {
	limit, _ := strconv.Atoi(f.read(limitMark(job)))
	return limit
}

// SetLimit changes [RunFolder.Limit].
func (f RunFolder) SetLimit(job string, ranks int) error {
	return f.write(limitMark(job), strconv.Itoa(ranks))
}

// ClearLimit lets the scripts accept any number of ranks again. Unlike a write, it works on a full disk.
func (f RunFolder) ClearLimit(job string) {
	_ = os.Remove(filepath.Join(string(f), limitMark(job))) // A cleaner of temporary files may have been faster.
}

// Name returns the launcher's lasting name, or "". See [ProcessName].
func (f RunFolder) Name() string { return f.read(nameMark) }

// ProcessName returns the name of a launcher's process in a job with on_loss: wait. Such a job keeps a lost worker's
// ranks for that name. A worker that the launcher's processes share has the launcher's own name.
func ProcessName(launcher string, index int) string { return fmt.Sprintf("%s-%d", launcher, index) }

// SetName changes [RunFolder.Name].
func (f RunFolder) SetName(name string) error { return f.write(nameMark, name) }

// IsLeaving reports whether the launcher is ending its scripts, as after a signal.
func (f RunFolder) IsLeaving() bool {
	_, err := os.Stat(filepath.Join(string(f), leavingMark))
	return f != "" && err == nil
}

// SetLeaving makes [RunFolder.IsLeaving] true. The mark is empty, so it needs no block of a full disk.
func (f RunFolder) SetLeaving() error {
	if err := os.MkdirAll(string(f), 0o700); err != nil { // A cleaner of temporary files may have removed the folder.
		return err
	}
	return os.WriteFile(filepath.Join(string(f), leavingMark), nil, 0o600)
}

func (f RunFolder) read(mark string) string {
	if f == "" {
		return ""
	}
	text, _ := os.ReadFile(filepath.Join(string(f), mark))
	return string(text)
}

// write replaces a mark so that no script sees a part of it.
func (f RunFolder) write(mark, text string) error {
	return atomicfile.Write(filepath.Join(string(f), mark), 0o600, []byte(text))
}
