package web

import (
	"bytes"
	"io"
	"strconv"
	"time"
)

const (
	pieceBytes = 256 << 10
	// maxLine bounds a line of a file that may hold anything; longer ones are left out.
	maxLine = 1 << 20
	// readFor is how long a page waits for a file: what is longer than that shows as
	// far as it was read.
	readFor = 150 * time.Millisecond
)

// tail reads what has been added to a file of lines since the last time.
type tail struct {
	name string
	at   int64  // bytes read
	rest []byte // of a line that has no end yet
	skip bool   // that line is too long
	size int64  // of the file, as last seen
}

// read hands out the new whole lines, which are valid during the call. It stops after
// readFor and resumes from there next time. anew says that the file is another one, or was
// cut, so that all before counts for nothing.
func (t *tail) read(f *folder, line func([]byte)) (anew bool) {
	file, err := f.open(t.name)
	if err != nil {
		anew = t.at > 0
		*t = tail{name: t.name}
		return anew
	}
	defer file.Close() // only read
	st, err := file.Stat()
	if err != nil {
		return false
	}
	if t.size = st.Size(); t.size < t.at {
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
		t.lines(buf[:n], line)
		if err != nil && err != io.EOF || n == 0 {
			break
		}
	}
	return anew
}

// lines cuts what was read into lines.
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

// done is the share of the file that was read.
func (t *tail) done() float64 {
	if t.size == 0 {
		return 1
	}
	return float64(t.at) / float64(t.size)
}

func splitLines(b []byte) [][]byte { return bytes.Split(bytes.TrimSpace(b), []byte{'\n'}) }

// metric is a line of metrics.jsonl.
type metric struct {
	t              float64
	timeline, step uint64
	name           string
	value          float64
}

// names are the curves that a page shows beside what the model is judged by; the file may
// hold many others.
var names = []string{"loss", "steps_per_second"}

// parseMetric reads a line of metrics.jsonl that holds one of names, or judged. It knows only flat
// objects of numbers, which are all that the coordinator writes: the common decoder takes
// ten times as long, and a run may have millions of lines.
func parseMetric(line []byte, judged string) (m metric, ok bool) {
	if bytes.IndexByte(line, '\\') >= 0 { // a user's name with quotes in it, whose pieces would read as other fields
		return m, false
	}
	for {
		i := bytes.IndexByte(line, '"')
		if i < 0 {
			return m, m.name != "" && m.step > 0
		}
		line = line[i+1:]
		if i = bytes.IndexByte(line, '"'); i < 0 || i+1 >= len(line) || line[i+1] != ':' {
			return m, false
		}
		key := line[:i]
		line = line[i+2:]
		if i = bytes.IndexAny(line, ",}"); i < 0 {
			return m, false // cut short
		}
		x, err := strconv.ParseFloat(string(bytes.TrimSpace(line[:i])), 64)
		if err != nil {
			return m, false
		}
		line = line[i:]
		switch string(key) {
		case "t":
			m.t = x
		case "timeline":
			m.timeline = whole(x)
		case "step":
			m.step = whole(x)
		default:
			if string(key) == judged {
				m.name, m.value = judged, x
			}
			for _, name := range names {
				if string(key) == name {
					m.name, m.value = name, x
				}
			}
		}
	}
}

// whole is x as a count; 0 if it is none.
func whole(x float64) uint64 {
	if x >= 0 && x < 1<<53 {
		return uint64(x)
	}
	return 0
}
