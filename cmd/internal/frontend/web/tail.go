package web

import (
	"bytes"
	"io"
	"time"

	"tributary/cmd/internal/local/rundir"
)

const (
	pieceBytes = 256 << 10
	lastBytes  = 256 // the most that tail.last holds
	// maxLine limits the length of a line, because the files are not trusted. Longer lines are skipped.
	// A round in which 10,000 clients report all the metrics that they may has 12 MB.
	maxLine = 16 << 20
	// readFor limits the duration of one call of [tail.read]. The page fills in over several calls if a file is long.
	readFor = 150 * time.Millisecond
)

// tail reads the lines that have been appended to a file since the previous read.
type tail struct {
	name string
	at   int64  // the number of bytes read
	rest []byte // the start of a line whose end has not been read yet
	skip bool   // The current line is too long.
	size int64  // the file's size at the latest read
	last []byte // the last bytes read, which a file that was replaced no longer has in that place
}

// read passes each new complete line to the callback, which must not keep the slice. It stops after readFor and resumes
// from there next time. It returns true if the file was removed or replaced, which invalidates all earlier lines.
func (t *tail) read(f *folder, line func([]byte)) (anew bool) {
	file, err := f.open(t.name)
	if err != nil {
		anew = t.at > 0
		*t = tail{name: t.name}
		return anew
	}
	defer file.Close()
	st, err := file.Stat()
	if err != nil {
		return false
	}
	if t.size = st.Size(); t.size < t.at || !t.continues(file) {
		*t = tail{name: t.name, size: t.size}
		anew = true
	}
	if t.size == t.at {
		return anew
	}
	buf := make([]byte, min(pieceBytes, t.size-t.at))
	for begin := time.Now(); t.at < t.size && time.Since(begin) < readFor; {
		n, err := file.ReadAt(buf, t.at)
		t.at += int64(n)
		t.last = append(t.last[:0], buf[max(0, n-lastBytes):n]...)
		t.lines(buf[:n], line)
		if err != nil && err != io.EOF || n == 0 {
			break
		}
	}
	return anew
}

// continues reports whether file still has the bytes that were read last.
func (t *tail) continues(file io.ReaderAt) bool {
	now := make([]byte, len(t.last))
	n, _ := file.ReadAt(now, t.at-int64(len(now))) // A short read fails the comparison.
	return bytes.Equal(now[:n], t.last)
}

func (t *tail) lines(b []byte, line func([]byte)) {
	for {
		i := bytes.IndexByte(b, '\n')
		if i < 0 {
			break
		}
		switch {
		case t.skip || i > maxLine:
		case len(t.rest) > 0:
			line(append(t.rest, b[:i]...))
		default:
			line(b[:i])
		}
		t.rest, t.skip, b = t.rest[:0], false, b[i+1:]
	}
	if t.skip = t.skip || len(t.rest)+len(b) > maxLine; t.skip {
		t.rest = nil
		return
	}
	t.rest = append(t.rest, b...)
}

// done returns the fraction of the file that has been read.
func (t *tail) done() float64 {
	if t.size == 0 {
		return 1
	}
	return float64(t.at) / float64(t.size)
}

// parseMetric parses a line of the metrics file and reports whether the page plots it. The page plots the loss, the
// speed, the consensus distance and the job's main measure, whose name is mainMeasure.
func parseMetric(line []byte, mainMeasure string) (rundir.Metric, bool) {
	m, ok := rundir.ParseMetric(line, "loss", "steps_per_second", consensusDistance.Name, mainMeasure)
	return m, ok && m.Step > 0
}
