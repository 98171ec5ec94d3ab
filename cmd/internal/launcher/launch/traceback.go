package launch

import (
	"crypto/sha256"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

const tracebackHeader = "Traceback (most recent call last):"

// rankLabel is what torch puts before the lines of a traceback in a process group.
var rankLabel = regexp.MustCompile(`^\[rank\d+\]: ?`)

// unlabeled returns a line as Python has written it.
func unlabeled(line string) string { return line[len(rankLabel.FindString(line)):] }

// Python marks no end of a traceback, so the launcher holds its lines back for a limited time.
const (
	holdFrames = 5 * time.Second        // until the line with the exception
	holdRest   = 200 * time.Millisecond // after that line, for the rest of its message or a chained exception
	mostHeld   = 1 << 20                // bytes
)

// mostRemembered limits the different tracebacks that a [console] recognizes again.
const mostRemembered = 10_000

// traceback is a Python traceback with its chained exceptions, and the lines that have followed it at once.
type traceback struct {
	lines []string
	size  int // the bytes in lines
	end   int // the number of lines up to the last exception; 0 before the first one
}

// expectsChain reports whether the last lines say that another traceback belongs to this one.
func (t *traceback) expectsChain() bool {
	n := len(t.lines)
	if n < 2 || strings.TrimSpace(unlabeled(t.lines[n-1])) != "" {
		return false
	}
	link := unlabeled(t.lines[n-2])
	return strings.HasPrefix(link, "During handling of the above exception") || strings.HasPrefix(link, "The above exception was")
}

type digest = [sha256.Size]byte

func digestOf(lines []string) digest {
	var text []byte
	for _, line := range lines {
		text = append(text, unlabeled(line)...)
	}
	return sha256.Sum256(text)
}

// shownTraceback is what a [console] remembers of a traceback that it has printed.
type shownTraceback struct {
	prefix string
	rest   digest // of the lines after the exception
}

// writeTraceback prints a traceback in one piece, or as one line if it equals an earlier one.
func (c *console) writeTraceback(w io.Writer, prefix string, t *traceback) {
	c.mu.Lock()
	defer c.mu.Unlock()
	lines := t.lines
	key := digestOf(lines[:t.end])
	now := shownTraceback{prefix, digestOf(lines[t.end:])}
	if earlier, ok := c.shown[key]; ok {
		short := fmt.Sprintf("%s (same traceback as %sabove)\n", strings.TrimSpace(lines[t.end-1]), earlier.prefix)
		lines = slices.Concat([]string{short}, lines[t.end:])
		if earlier.rest == now.rest { // The exception's message has several lines.
			lines = lines[:1]
		}
	} else if t.end > 0 && len(c.shown) < mostRemembered {
		put(&c.shown, key, now)
	}
	c.print(w, prefix, strings.Join(lines, prefix))
}

// lineWriter prints the lines of one stream of a process, and keeps those of a traceback together.
type lineWriter struct {
	out    *console
	w      io.Writer
	prefix string

	mu        sync.Mutex // guards the fields below
	held      *traceback // nil outside of a traceback
	timer     *time.Timer
	previous  string // the last line
	inFrames  bool   // A traceback has begun, and its exception has not come yet.
	ignored   bool   // Python has ignored the exception of the present traceback, for example in a destructor.
	exception string // the last one that Python has not ignored
}

func (s *lineWriter) add(line string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	text := unlabeled(line)
	isHeader := strings.HasPrefix(text, tracebackHeader)
	if isHeader {
		s.ignored = strings.HasPrefix(s.previous, "Exception ignored ")
		if s.held == nil || !s.held.expectsChain() {
			s.release()
			s.held = &traceback{}
		}
		s.releaseAfter(holdFrames)
	}
	s.previous = text
	isException := s.inFrames && !isHeader && !strings.HasPrefix(text, " ")
	s.inFrames = isHeader || s.inFrames && !isException
	if isException && !s.ignored {
		s.exception = strings.TrimSpace(text)
	}
	if s.held == nil {
		s.out.write(s.w, s.prefix, line)
		return
	}
	s.held.lines = append(s.held.lines, line)
	s.held.size += len(line)
	if isException {
		s.held.end = len(s.held.lines)
		s.releaseAfter(holdRest)
	}
	if s.held.size > mostHeld {
		s.release()
	}
}

// releaseAfter replaces the time at which the held lines are printed. The caller holds s.mu.
func (s *lineWriter) releaseAfter(d time.Duration) {
	if s.timer != nil {
		s.timer.Stop()
	}
	held := s.held
	s.timer = time.AfterFunc(d, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.held == held {
			s.release()
		}
	})
}

// release prints the held lines. The caller holds s.mu.
func (s *lineWriter) release() {
	if s.held != nil {
		s.timer.Stop()
		s.out.writeTraceback(s.w, s.prefix, s.held)
		s.held = nil
	}
}

// close prints the held lines, and returns the exception of the last traceback, or "".
func (s *lineWriter) close() (exception string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.release()
	return s.exception
}
