package watchdog

import (
	"regexp"
	"strings"
	"time"
)

const (
	maxStackLines = 4096
	quietAfter    = 100 * time.Millisecond // faulthandler does not mark the end of its output.
)

const noStacks = "The process shows no stacks: it may be stopped by a signal or a debugger.\n"

// newStacks returns the stacks of the script's threads, and whether the script is at a new place. It first asks the
// script's own thread, which needs the GIL. Only after patience does it send the signal on which faulthandler reads the
// stacks without the GIL, because that is unsafe while Python code runs.
func (w *Watchdog) newStacks(patience time.Duration) (stacks string, isNew bool) {
	for len(w.stacks) > 0 { // These lines answer an earlier request.
		<-w.stacks
	}
	w.ask("stacks")
	dump := w.collect(patience)
	if dump == "" && w.described().askForStacks() {
		dump = w.collect(time.Second)
	}
	stacks, place := parseStacks(dump, w.described().Trainer)
	if stacks == "" {
		stacks = noStacks
	}
	isNew = !w.shown[place]
	w.shown[place] = true
	return stacks, isNew
}

// collect returns the lines that begin to arrive within patience.
func (w *Watchdog) collect(patience time.Duration) string {
	var dump strings.Builder
	for {
		select {
		case line, open := <-w.stacks:
			if !open || line == "end" {
				return dump.String()
			}
			dump.WriteString(line + "\n")
			patience = 3 * quietAfter
		case <-time.After(patience):
			return dump.String()
		}
	}
}

var (
	// ownThread matches the threads of the package tributary, which always wait.
	ownThread = regexp.MustCompile(`tributary/(_base/watchdog\.py", line \d+ in _serve|worker\.py", line \d+ in _listen)`)
	// libraryFrame matches the frames of torch, numpy and the standard library.
	libraryFrame = regexp.MustCompile(`-packages/(torch|numpy)/|/lib(64)?/python[\d.]+t?/[\w/]+\.py"`)
)

// parseStacks returns the stacks in a dump that belong to the script, with the training thread first. place identifies
// where that thread is, whatever a library is doing for it.
func parseStacks(dump, trainer string) (stacks, place string) {
	for thread := range strings.SplitSeq(dump, "\n\n") {
		thread = strings.TrimSpace(thread)
		title, frames, _ := strings.Cut(thread, "\n")
		switch {
		case frames == "" || ownThread.MatchString(frames):
		case strings.Contains(title, trainer):
			stacks = "The training thread (most recent call first):\n" + frames + "\n" + stacks
			for frame := range strings.Lines(frames) {
				if !libraryFrame.MatchString(frame) {
					place += frame
				}
			}
		default:
			stacks += thread + "\n"
		}
	}
	return stacks, place
}
