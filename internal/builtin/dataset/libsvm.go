package dataset

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// maxFeatures bounds the indexes of a libsvm file.
const maxFeatures = 1 << 20

// sparseLine is a line "label qid:1 index:value ...", or one that begins with
// label:weight. What is left out is 0.
type sparseLine struct {
	label   string // "" if the line has none
	entries []entry
	query   string // the qid, which ranking needs and classification does not; "" if the line has none
	line    int
}

// entry is one feature that a line names.
type entry struct {
	at int // as in the file
	v  float32
}

// sparseReader reads a libsvm file line by line. Text from a # on is a comment.
type sparseReader struct {
	lines *bufio.Scanner
	bytes int64
	row   sparseLine
	// weighted says that all lines begin with label:weight.
	weighted bool
}

func newSparse(r io.Reader, weighted bool) *sparseReader {
	s := &sparseReader{lines: bufio.NewScanner(r), weighted: weighted}
	s.lines.Buffer(nil, maxRecord)
	return s
}

// next returns the next line that is not empty. It is valid until it is called
// again.
func (r *sparseReader) next() (*sparseLine, error) {
	for r.lines.Scan() {
		r.row.line++
		text := r.lines.Text()
		r.bytes += int64(len(text)) + 1
		text, _, _ = strings.Cut(text, "#")
		if strings.TrimSpace(text) == "" {
			continue
		}
		if err := r.row.parse(text, r.weighted); err != nil {
			return nil, fmt.Errorf("line %d: %w", r.row.line, err)
		}
		return &r.row, nil
	}
	if err := r.lines.Err(); errors.Is(err, bufio.ErrTooLong) {
		return nil, fmt.Errorf("line %d is longer than %d MiB", r.row.line+1, maxRecord>>20)
	} else if err != nil {
		return nil, err
	}
	return nil, io.EOF
}

func (l *sparseLine) parse(text string, weighted bool) error {
	l.label, l.entries, l.query = "", l.entries[:0], ""
	sorted, last, first := true, -1, true
	for f := range strings.FieldsSeq(text) {
		key, value, pair := strings.Cut(f, ":")
		switch {
		case first && !pair:
			l.label = f
		case first && weighted:
			if v, err := strconv.ParseFloat(value, 64); err != nil || !(v >= 0) {
				return fmt.Errorf("%.40q: want label:weight, as other lines have", f)
			}
			l.label = key
		case key == "qid":
			l.query = value
		default:
			at, err := strconv.Atoi(key)
			if err != nil || !pair || at < 0 || at > maxFeatures {
				return fmt.Errorf("%.40q: want index:value with an index up to %d", f, maxFeatures)
			}
			v, err := strconv.ParseFloat(value, 32)
			if err != nil || v-v != 0 {
				return fmt.Errorf("%.40q: the value is not a finite number", f)
			}
			l.entries = append(l.entries, entry{at, float32(v)})
			sorted, last = sorted && at > last, at
		}
		first = false
	}
	if sorted {
		return nil
	}
	slices.SortFunc(l.entries, func(a, b entry) int { return cmp.Compare(a.at, b.at) })
	for i := range l.entries[1:] {
		if at := l.entries[i].at; at == l.entries[i+1].at {
			return fmt.Errorf("index %d occurs twice", at)
		}
	}
	return nil
}

// put overwrites x with the features, of which the first has index base. What
// is beyond x is left out: training had none there.
func (l *sparseLine) put(x []float32, base int) error {
	clear(x)
	for _, e := range l.entries {
		if e.at < base {
			return fmt.Errorf("line %d: index %d, but indexes count from %d here (data.zero_based)", l.line, e.at, base)
		}
		if e.at-base < len(x) {
			x[e.at-base] = e.v
		}
	}
	return nil
}

// readLibSVM reads a libsvm file in two passes. The result is dense, so data too
// sparse for that are refused.
func (s *Source) readLibSVM(open opener, sum *Summary) (*Examples, *Schema, error) {
	seen, err := surveySparse(open, s.encoding(), false)
	if err != nil {
		// Lines without a label look like those that begin with label:weight.
		if w, bad := surveySparse(open, s.encoding(), true); bad == nil && w.weighted {
			seen, err = w, nil
		}
	}
	if err != nil {
		return nil, nil, err
	}
	rows, labels := seen.rows, seen.labels
	base := 1
	if s.ZeroBased == "true" || s.ZeroBased == "" && seen.low == 0 {
		base = 0
	}
	dim := seen.top + 1 - base
	switch {
	case rows == 0 || dim <= 0:
		return nil, nil, errors.New("no features")
	case len(labels) < 2:
		return nil, nil, errors.New("all labels are the same: there is nothing to learn")
	case tooSparse(rows, dim, seen.bytes):
		return nil, nil, fmt.Errorf("%d examples of %d features are too sparse: this reader keeps zeros too", rows, dim)
	}
	schema := &Schema{Format: "libsvm", Classes: sortLabels(labels, &numerals{}), Columns: []Column{{Features: dim}}, ZeroBased: base == 0, Weighted: seen.weighted}
	enc := schema.encoder(numerals{}, s.Rules)
	d := &Examples{X: make([]float32, rows*dim), Y: make([]int32, rows), Dim: dim, Classes: len(schema.Classes)}
	if _, err = eachSparse(open, s.encoding(), seen.weighted, func(l *sparseLine) error {
		c, ok := enc.class(l.label)
		if d.N == rows || !ok {
			return errChanged
		}
		d.Y[d.N] = c
		d.N++
		return l.put(d.X[(d.N-1)*dim:d.N*dim], base)
	}); err != nil {
		return nil, nil, err
	}
	if d.N != rows {
		return nil, nil, errChanged
	}
	sum.Rows, sum.Label = rows, "first of the line"
	if base == 0 {
		sum.Notes = append(sum.Notes, "indexes count from 0")
	}
	if seen.weighted {
		sum.Notes = append(sum.Notes, "weights behind labels are skipped")
	}
	if s.Lists {
		sum.Notes = append(sum.Notes, "qid defines the lists, and the label is the relevance")
		return d, schema, rankings(open, s.encoding(), d, schema)
	}
	if seen.queries {
		sum.Notes = append(sum.Notes, "qid is skipped")
	}
	return d, schema, nil
}

// sparseSurvey holds the findings of a first pass over a libsvm file.
type sparseSurvey struct {
	rows, top, low int // top and low are the greatest and the least index
	labels         map[string]bool
	queries        bool
	weighted       bool // lines begin with label:weight, and that for certain
	bytes          int64
}

func surveySparse(open opener, e encodingChoice, weighted bool) (*sparseSurvey, error) {
	s, err := &sparseSurvey{top: -1, low: maxFeatures, labels: map[string]bool{}}, error(nil)
	s.bytes, err = eachSparse(open, e, weighted, func(l *sparseLine) error {
		s.rows++
		s.queries = s.queries || l.query != ""
		label, err := wholeLabel(l)
		if n := len(l.entries); n > 0 {
			s.low, s.top = min(s.low, l.entries[0].at), max(s.top, l.entries[n-1].at)
			if at, err := strconv.Atoi(label); weighted && err == nil && (at < 0 || at >= l.entries[0].at) {
				s.weighted = true // as an index it would not be in order
			}
		}
		s.labels[label] = true
		if err == nil && len(s.labels) > maxClasses {
			err = fmt.Errorf("more than %d different labels: they look continuous, and the built-in models classify", maxClasses)
		}
		return err
	})
	return s, err
}

// eachSparse hands the lines of a file to f and returns its length.
func eachSparse(open opener, e encodingChoice, weighted bool, f func(*sparseLine) error) (int64, error) {
	file, err := open()
	if err != nil {
		return 0, err
	}
	defer file.Close() // only read
	text, err := newText(bufio.NewReaderSize(file, headBytes), e)
	if err != nil {
		return 0, err
	}
	r := newSparse(text, weighted)
	for {
		l, err := r.next()
		if err == io.EOF {
			return r.bytes, nil
		}
		if err == nil {
			err = f(l)
		}
		if err != nil {
			return r.bytes, err
		}
	}
}

// wholeLabel is the label of a line, in one form.
func wholeLabel(l *sparseLine) (string, error) {
	v, err := strconv.ParseFloat(l.label, 64)
	switch {
	case l.label == "":
		return "", fmt.Errorf("line %d has no label", l.line)
	case err != nil || v-v != 0 || math.Abs(v) > 1<<53:
		return "", fmt.Errorf("line %d: the label %.40q is not a whole number", l.line, l.label)
	case v != math.Trunc(v):
		return "", fmt.Errorf("line %d: the label %.40q is not a whole number: it looks continuous, and the built-in models classify", l.line, l.label)
	}
	return (&numerals{}).label(l.label), nil
}

// Guess inspects a file and returns its format, "libsvm" or "csv". It returns "csv" without reading for a file that can
// be read only once, such as a pipe.
func Guess(path string) (string, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return "csv", nil
	}
	open, err := reopen(path)
	if err != nil {
		return "", err
	}
	f, err := open()
	if err != nil {
		return "", err
	}
	defer f.Close()                                                                          // only read
	clean, err := newText(bufio.NewReaderSize(f, headBytes), encodingChoice{name: "latin1"}) // Only ASCII counts here, and this takes any byte.
	if err != nil {
		return "csv", nil // whose reader says why it is none
	}
	lines := bufio.NewScanner(io.LimitReader(clean, headBytes))
	lines.Buffer(nil, headBytes+1)
	for lines.Scan() {
		text, _, _ := strings.Cut(lines.Text(), "#")
		if fields := strings.Fields(text); len(fields) > 1 {
			index, _, pair := strings.Cut(fields[1], ":")
			if _, err := strconv.Atoi(index); pair && (err == nil || index == "qid") && !endsWithDate.MatchString(fields[0]) && !strings.ContainsAny(fields[0], `"{;`) {
				return "libsvm", nil
			}
			break
		}
	}
	return "csv", nil
}

// endsWithDate matches what stands before a time of day, which looks like an index and its value.
var endsWithDate = regexp.MustCompile(`\d[-/.](\d+|\pL{3})[-/.]\d+,?$`)
