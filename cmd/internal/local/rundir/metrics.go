package rundir

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"iter"
	"os"
	"slices"
	"strconv"
	"time"

	"tributary/internal/core/watch"
)

// Metric is one line of the [MetricsFile].
type Metric struct {
	Seconds        float64 // Seconds is the time since the start of the run.
	Timeline, Step uint64
	Name           string
	Value          float64
}

// ReadMetrics reads the metrics file at path and returns the losses and the values of the named measure, by step. If
// a step was repeated after a rollback, its last value counts.
func ReadMetrics(path, name string) (loss, named map[uint64]float64, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, nil, fmt.Errorf("metrics: %w", err)
	}
	defer f.Close()
	loss, named = map[uint64]float64{}, map[uint64]float64{}
	for sc := bufio.NewScanner(f); sc.Scan(); {
		if !bytes.HasSuffix(sc.Bytes(), []byte("}")) {
			continue // The line is incomplete, because its writer was killed.
		}
		if m, ok := ParseMetric(sc.Bytes(), "loss"); ok {
			loss[m.Step] = m.Value
		}
		if m, ok := ParseMetric(sc.Bytes(), name); ok {
			named[m.Step] = m.Value
		}
	}
	return loss, named, nil
}

// ParseMetric parses a line of the [MetricsFile] and reports whether it holds one of the named metrics. It accepts
// only flat objects of numbers, which is all that the coordinator writes: encoding/json takes ten times as long, and a
// run may have millions of lines.
func ParseMetric(line []byte, names ...string) (Metric, bool) {
	return parseMetric(line, func(key []byte) string {
		for _, name := range names {
			if string(key) == name {
				return name
			}
		}
		return ""
	})
}

// ParseAnyMetric is like [ParseMetric], but accepts a metric of any name.
func ParseAnyMetric(line []byte) (m Metric, ok bool) {
	if bytes.IndexByte(line, '\\') < 0 {
		return parseMetric(line, func(key []byte) string { return string(key) })
	}
	var values map[string]float64
	if json.Unmarshal(line, &values) != nil {
		return m, false
	}
	for key, x := range values {
		m.set([]byte(key), x, func([]byte) string { return key })
	}
	return m, m.Name != ""
}

// set stores one value of a line. nameOf returns the name of a metric that is wanted, or "".
func (m *Metric) set(key []byte, x float64, nameOf func(key []byte) string) {
	switch string(key) {
	case "t":
		m.Seconds = x
	case "timeline":
		m.Timeline = whole(x)
	case "step":
		m.Step = whole(x)
	default:
		if name := nameOf(key); name != "" {
			m.Name, m.Value = name, x
		}
	}
}

func parseMetric(line []byte, nameOf func(key []byte) string) (m Metric, ok bool) {
	if bytes.IndexByte(line, '\\') >= 0 { // Reject escapes: the loop below would split a name at an escaped quote.
		return m, false
	}
	for {
		i := bytes.IndexByte(line, '"')
		if i < 0 {
			return m, m.Name != ""
		}
		line = line[i+1:]
		if i = bytes.IndexByte(line, '"'); i < 0 || i+1 >= len(line) || line[i+1] != ':' {
			return m, false
		}
		key := line[:i]
		line = line[i+2:]
		if i = bytes.IndexAny(line, ",}"); i < 0 {
			return m, false // the line is truncated
		}
		x, err := strconv.ParseFloat(string(bytes.TrimSpace(line[:i])), 64)
		if err != nil {
			return m, false
		}
		line = line[i:]
		m.set(key, x, nameOf)
	}
}

// whole converts x to a count. It returns 0 if x is out of range.
func whole(x float64) uint64 {
	if x >= 0 && x < 1<<53 {
		return uint64(x)
	}
	return 0
}

// LastLine holds the fields of the last line in a file of metrics, rounds or events.
type LastLine struct {
	Seconds float64         `json:"t"`
	Step    uint64          `json:"step"`
	Round   uint64          `json:"round"`
	Kind    watch.EventKind `json:"kind"`
	Written time.Time       `json:"-"` // Written is the modification time of the file.
}

// ReadLastLine decodes the last complete line of file. Fields that cannot be read are zero.
func ReadLastLine(file *os.File) (l LastLine) {
	st, err := file.Stat()
	if err != nil {
		return l
	}
	l.Written = st.ModTime()
	for line := range LastLines(file) {
		if x := l; json.Unmarshal(line, &x) == nil {
			return x
		}
	}
	return l
}

// LastLines yields the lines at the end of file, the last one first. That one may be incomplete. If the caller rejects
// them all, LastLines starts again with more of the file, because a round with thousands of clients has a long line.
func LastLines(file *os.File) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		st, err := file.Stat()
		if err != nil {
			return
		}
		for _, size := range []int64{16 << 10, 2 << 20, 32 << 20} {
			b := make([]byte, min(st.Size(), size))
			n, _ := file.ReadAt(b, st.Size()-int64(len(b))) // a file that has shrunk returns fewer bytes
			for _, line := range slices.Backward(bytes.Split(bytes.TrimSpace(b[:n]), []byte{'\n'})) {
				if !yield(line) {
					return
				}
			}
			if st.Size() <= size {
				return
			}
		}
	}
}
