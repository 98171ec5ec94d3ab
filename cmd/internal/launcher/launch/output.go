package launch

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"tributary/internal/base/shell"
)

// console merges the output of processes by whole lines. It ignores errors, so a closed terminal cannot end training.
type console struct {
	mu             sync.Mutex
	stdout, stderr io.Writer
	shown          map[digest]shownTraceback // guarded by mu
	bar            progressBar               // guarded by mu
}

// progressBar is a line with text that has ended with a carriage return. The zero value stands for any other line.
type progressBar struct {
	w      io.Writer
	prefix string
}

func (c *console) write(w io.Writer, prefix, line string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.print(w, prefix, line)
}

// print writes text below another writer's progress bar, and not over it. The caller holds c.mu.
func (c *console) print(w io.Writer, prefix, text string) {
	redraws := strings.HasSuffix(text, "\r")
	if c.bar.w != nil && c.bar != (progressBar{w, prefix}) && !redraws {
		_, _ = io.WriteString(c.bar.w, "\n")
	}
	c.bar = progressBar{}
	if redraws && strings.TrimSpace(text) != "" {
		c.bar = progressBar{w, prefix}
	}
	_, _ = io.WriteString(w, prefix+text)
}

// say prints a message from `tributary run` itself, not from a script, to standard error.
func (c *console) say(format string, args ...any) {
	c.write(c.stderr, "tributary: ", shell.Named(fmt.Sprintf(format, args...))+"\n")
}

// longestLine is the number of bytes after which splitLines ends a line that has no line break.
const longestLine = 1 << 20

// splitLines is a [bufio.SplitFunc] that keeps the ends of lines. A carriage return ends a line too, so that progress bars show at once.
func splitLines(data []byte, atEOF bool) (advance int, line []byte, err error) {
	n := bytes.IndexAny(data, "\r\n") + 1
	switch {
	case n > 0 && bytes.HasPrefix(data[n-1:], []byte("\r\n")):
		return n + 1, data[:n+1], nil
	case n > 0:
		return n, data[:n], nil
	case len(data) > 0 && (atEOF || len(data) >= longestLine):
		return len(data), append(bytes.Clone(data), '\n'), nil
	}
	return 0, nil, nil
}

// copyLines copies r to w with a prefix before each line. It returns the exception of the last Python traceback, if there is one.
// Exceptions that Python has ignored, for example in destructors, do not count.
func (c *console) copyLines(w io.Writer, prefix string, r io.Reader) (exception string) {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, 2*longestLine)
	lines.Split(splitLines)
	out := &lineWriter{out: c, w: w, prefix: prefix}
	for lines.Scan() {
		out.add(lines.Text())
	}
	return out.close()
}

// capture forwards one output stream of a process to the console.
type capture struct {
	pipe      *os.File // the pipe's write end, which the process gets
	from      *os.File
	exited    atomic.Bool
	lateReads int // the number of reads since the process exited
	exception chan string
}

func (c *console) capture(w io.Writer, prefix string) (*capture, error) {
	from, pipe, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	s := &capture{pipe: pipe, from: from, exception: make(chan string, 1)}
	go func() { s.exception <- c.copyLines(w, prefix, s) }() // runs until finish is called
	return s, nil
}

// A daemon that the script has started may keep the pipe open for ever. After the script's exit, reading therefore
// stops when no data arrives for the duration quietAfter, or after maxLateReads reads.
const (
	quietAfter   = time.Second
	maxLateReads = 1000
)

func (s *capture) Read(b []byte) (int, error) {
	if s.exited.Load() {
		if s.lateReads++; s.lateReads > maxLateReads {
			return 0, io.EOF
		}
		_ = s.from.SetReadDeadline(time.Now().Add(quietAfter)) // pipes support deadlines
	}
	return s.from.Read(b)
}

// finish forwards an exited process's remaining output, and returns its last Python exception or "". s may be nil.
func (s *capture) finish() (exception string) {
	if s == nil {
		return ""
	}
	s.pipe.Close()
	s.exited.Store(true)
	_ = s.from.SetReadDeadline(time.Now().Add(quietAfter)) // This applies to a read that is in progress.
	defer s.from.Close()
	return <-s.exception
}
