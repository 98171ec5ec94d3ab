package dataset

import (
	"bytes"
	"crypto/sha256"
	_ "embed"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"

	"tributary/internal/base/reading"
	"tributary/internal/base/rng"
)

// Examples are labelled examples in memory.
type Examples struct {
	Name string
	X    []float32 // N×Dim, row by row, scaled as the [Schema] says
	Y    []int32   // N classes, each in [0, Classes), unless the label is continuous
	// Owner holds the index of the client that owns each example. It is nil if the data name no clients.
	Owner []int32
	// Beside holds the side columns that some objectives need.
	Beside []Beside
	// text has the examples of a text, which have no X: Gather writes them out.
	text *text

	N, Dim, Classes int
	Height, Width   int // of images, Height·Width = Dim; 0 for other data
	// Continuous says that the label is a number. Y then holds the bits of a float32 ([Examples.Number]), and Classes is 1.
	Continuous bool
}

// Shape holds the dimensions of a data set that determine a model's input and output sizes.
type Shape struct {
	Dim, Classes  int
	Height, Width int  // of images, Height·Width = Dim; 0 for other data
	Continuous    bool // The label is a number, and Classes is 1.
}

// Shape returns the number of features and classes of the examples, and their image size.
func (d *Examples) Shape() Shape {
	return Shape{Dim: d.Dim, Classes: d.Classes, Height: d.Height, Width: d.Width, Continuous: d.Continuous}
}

// Gather copies the examples with the given indices into x, of
// len(indices)·Dim elements, and y, of len(indices).
func (d *Examples) Gather(indices []int, x []float32, y []int32) {
	if d.text != nil {
		d.text.gather(indices, d.Dim, x)
		for i, k := range indices {
			y[i] = d.Y[k]
		}
		return
	}
	for i, k := range indices {
		copy(x[i*d.Dim:(i+1)*d.Dim], d.X[k*d.Dim:(k+1)*d.Dim])
		y[i] = d.Y[k]
	}
}

// part cuts the examples in two. Both parts lie where the whole did, which is
// lost, so that no more than the smaller one is in memory twice.
func (d *Examples) part(split *Split) (train, test *Examples) {
	rest := &Examples{X: make([]float32, len(split.Test)*d.Dim), Y: make([]int32, len(split.Test)), Dim: d.Dim}
	d.Gather(split.Test, rest.X, rest.Y)
	here, there := d.picked(split.Train), d.picked(split.Test)
	n := len(split.Train)
	d.Gather(split.Train, d.X, d.Y) // in place: no example moves back
	copy(d.X[n*d.Dim:], rest.X)
	copy(d.Y[n:], rest.Y)
	a, b := *d, *d
	a.Beside, b.Beside = here, there
	if d.Owner != nil {
		a.Owner, b.Owner = pick(d.Owner, split.Train), pick(d.Owner, split.Test)
	}
	a.N, a.X, a.Y = n, d.X[:n*d.Dim:n*d.Dim], d.Y[:n:n]
	b.N, b.X, b.Y = len(split.Test), d.X[n*d.Dim:], d.Y[n:]
	return &a, &b
}

func pick(x []int32, indices []int) []int32 {
	out := make([]int32, len(indices))
	for i, k := range indices {
		out[i] = x[k]
	}
	return out
}

// Set is a data set with its training and test parts. It is immutable once loaded, so all workers of a process can
// share it.
type Set struct {
	Train, Test *Examples
	Split       *Split // of a file's examples; nil if the data come with a test part of their own
	Schema      *Schema
	Summary     *Summary
	// Digest identifies the data: the SHA-256 of values, classes and columns,
	// before they are split and scaled, in hexadecimal.
	Digest string

	wholeBy string // wholeBy is the side column whose groups of examples no split divides, or empty.
}

// ErrFormat is wrapped by the error for a file that was read but is broken,
// truncated, inconsistent or beyond what the package takes. A file that is not
// there gives an error that wraps [io/fs.ErrNotExist].
var ErrFormat = errors.New("bad data file")

// ErrTodaysRules matches the refusal of a file that a stored job of an earlier release may still read.
var ErrTodaysRules = errors.New("refused by today's rules for tables")

// byTodaysRules marks an error as [ErrTodaysRules], and keeps its text.
type byTodaysRules struct{ error }

func (e byTodaysRules) Unwrap() error      { return e.error }
func (byTodaysRules) Is(target error) bool { return target == ErrTodaysRules }

// Source says where a data set comes from.
type Source struct {
	Name      string            // one of [Names]
	Path      string            // folder of (fashion-)mnist, empty for the usual places; file or folder of csv; file of libsvm and shakespeare
	Label     string            // column of a csv: first, last, a name in its header or a number from 1; empty means last
	Separator string            // of a csv, as for [Separator]; empty means that it is found
	Missing   string            // of a csv: [MissingError], [MissingMean] or [MissingDrop]; empty means the first
	Ignore    []string          // columns of a csv that are left out: patterns as of [optim.Match]
	Words     []string          // columns of a csv that hold words, even if these look like numbers or dates: patterns as of Ignore
	Numbers   []string          // columns of a csv that hold amounts, even if these look like codes: patterns as of Ignore
	Alike     []string          // columns of a csv in which words that look alike are one word: patterns as of Ignore
	Encoding  string            // of a csv or libsvm file without a byte order mark, such as windows-1252; empty means UTF-8
	Sheet     string            // sheet of a workbook; empty means the only one with data
	Decimal   string            // decimal mark of a csv: [DecimalPoint] or [DecimalComma]; empty means detect it
	ZeroBased string            // whether libsvm indexes count from 0: true or false; empty means detect it
	Client    string            // column of a csv that names each row's client and is not a feature; may be empty
	Columns   map[string]string // maps each side column that an objective needs to a column of the csv
	Alpha     float64           // of synthetic: how much the models of clients differ
	Beta      float64           // and how much their examples
	Trial     Trial
	// Unlabelled says that every column of a csv is a feature. Features keep their relative
	// scales and get the mean 0.
	Unlabelled bool
	// Lists says that a libsvm file holds ranking data: its qids and labels become the side columns list and relevance.
	Lists bool
	// Target is a second file, with examples of the target domain for domain adaptation. It may be empty.
	Target string
	// SchemaFile, if not empty, holds the [Schema] of a data frame or libsvm file, which is otherwise derived from its rows.
	SchemaFile string
	// Rules are the exceptions with which a stored job reads its data frame. The zero value is today's rules.
	Rules reading.Rules
	// Regression reads the label of a data frame as a number, even if its values could be classes.
	Regression bool
	// ByRange maps the range of each numeric column of a data frame to 0 to 1, instead of standardising it.
	ByRange bool

	partial bool         // The file is one site's part of the rows, so its label may have one value only.
	names   settingNames // They apply if Name is empty.
}

// Names lists the valid values of [Source.Name].
var Names = []string{"digits", "mnist", "fashion-mnist", "csv", "libsvm", "shakespeare", "synthetic", "auctions", "lists", "returns", "applicants", "reviews", "circle", "domains", "causes", "knapsacks"}

// Load reads a data set and its test part. If the data come in one piece they
// are split by [NewSplit] with the seed.
//
// Grey values are divided by their maximum. The numbers of a csv are standardised in the training part. With
// ByRange, and in libsvm, each feature spans [0, 1] there. A feature that is constant there becomes 0.
func (s Source) Load(seed uint64) (*Set, error) {
	set, err := s.load(seed)
	if err != nil {
		return nil, err
	}
	if field := s.needsClasses(); field != "" && set.Train.Continuous {
		return nil, fmt.Errorf("%s needs classes, and %s is continuous, so this job is a regression: leave it out, or name a column of classes with data.label",
			field, Printable(set.Summary.Label))
	}
	if err := s.Trial.check(set.Train); err != nil {
		return nil, err
	}
	s.Trial.apply(set.Train, seed)
	if s.Columns[Counterpart] != "" {
		err = set.pair()
	}
	if err == nil && s.Target != "" {
		err = s.addTarget(set, seed)
	}
	return set, err
}

func (s Source) load(seed uint64) (*Set, error) {
	given, err := s.givenSchema()
	if err != nil {
		return nil, fmt.Errorf("data.schema: %w", err)
	}
	if given != nil {
		s.Regression = given.Regression
	}
	set, err := s.read(&Summary{})
	if err != nil {
		return nil, s.explain(err)
	}
	if set.Test != nil {
		return set, nil
	}
	if given != nil {
		if err := s.useGivenSchema(set, given); err != nil {
			return nil, fmt.Errorf("data.schema: %w", err)
		}
	}
	all := set.Train
	if set.wholeBy = s.wholeBy(); set.wholeBy == "" {
		set.Split = NewSplit(all.splitClasses(), all.Classes, seed)
	} else if set.Split = splitWhole(all.Column(set.wholeBy).Data, 0.2, rng.New(seed, "split")); len(set.Split.Train) == 0 {
		return nil, s.explain(fmt.Errorf("all rows belong to one %s: want at least two, so that one can be set aside for testing", set.wholeBy))
	}
	if len(set.Split.Train) == 0 || len(set.Split.Test) == 0 {
		return nil, s.explain(errors.New("too few examples to set a fifth of each class aside"))
	}
	if set.Train, set.Test = all.part(set.Split); s.SchemaFile != "" {
		return set, nil // The schema has scaled the features.
	}
	if s.Name != "digits" && s.Name != "domains" {
		s.fit(set.Schema, set.Train)
	}
	features := set.Schema.features()
	for _, part := range []*Examples{set.Train, set.Test} {
		scale(part.X, features)
		set.Schema.scaleLabels(part)
	}
	switch {
	case s.Name == "domains":
		set.shift()
	case s.Unlabelled:
		set.centre(func(i int) float64 { return features[i].unit })
	}
	return set, nil
}

// Describe reads the data set and returns a summary of its contents. After an error, the summary still holds what was
// learned up to that point.
func (s Source) Describe() (*Summary, error) {
	sum := &Summary{}
	if _, err := s.read(sum); err != nil {
		return sum, s.explain(err)
	}
	return sum, sum.Doubt()
}

// read reads all examples, those of one piece into Train and as they are in the
// file.
func (s *Source) read(sum *Summary) (*Set, error) {
	sum.Path, sum.Format = s.Path, s.Name
	set, err := s.decode(sum)
	if err != nil {
		return nil, err
	}
	parts := []*Examples{set.Train}
	if set.Test != nil {
		parts = append(parts, set.Test)
	}
	sum.complete(set.Schema, parts...)
	set.Digest, err = digest(set.Schema, parts...)
	if s.Unlabelled {
		sum.Label, sum.Classes = "", nil
	}
	sum.Digest, set.Summary = set.Digest, sum
	return set, err
}

func (s *Source) decode(sum *Summary) (*Set, error) {
	if err := s.Rules.Check(); err != nil {
		return nil, err
	}
	switch s.Name {
	case "digits", "domains":
		return digits(sum)
	case "mnist":
		return loadMNIST(s.Name, s.Path, "data/mnist")
	case "fashion-mnist":
		return loadMNIST(s.Name, s.Path, "data/fashion-mnist", "/usr/share/datasets/fashion-mnist")
	case "synthetic":
		return synthetic(s.Alpha, s.Beta), nil
	case "csv", "libsvm", "shakespeare":
	default:
		if set := made(s.Name); set != nil {
			return set, nil
		}
		return nil, fmt.Errorf("data set %q: want one of %s", s.Name, strings.Join(Names, ", "))
	}
	if s.Path == "" {
		return nil, errors.New("the data set needs the path of a file")
	}
	if s.Name == "shakespeare" {
		open, err := reopen(s.Path)
		if err != nil {
			return nil, err
		}
		return readPlay(open, filepath.Base(s.Path))
	}
	defer tidy()()
	all, schema, err := s.readRows(sum)
	if err != nil {
		return nil, err
	}
	all.Name = filepath.Base(s.Path)
	return &Set{Train: all, Schema: schema}, nil
}

// readRows reads a data frame or a libsvm file.
func (s *Source) readRows(sum *Summary) (*Examples, *Schema, error) {
	if s.Name == "libsvm" {
		open, err := reopen(s.Path)
		if err != nil {
			return nil, nil, err
		}
		return s.readLibSVM(open, sum)
	}
	data, err := s.openPath()
	if err != nil {
		return nil, nil, err
	}
	return s.readWithLineEnds(data, sum)
}

// tidying is held while a text is read.
var tidying sync.Mutex

// tidy keeps the garbage of reading small beside the data, until the function
// that it returns is called. All lines of a file become garbage, as much as the
// file is long, and by default the heap may grow to twice what lives.
func tidy() (done func()) {
	tidying.Lock()
	before := debug.SetGCPercent(25)
	return func() {
		debug.SetGCPercent(before)
		tidying.Unlock()
	}
}

// explain puts the file's name before each problem with it.
func (s *Source) explain(err error) error {
	if s.Name != "csv" && s.Name != "libsvm" && s.Name != "shakespeare" || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return err
	}
	if _, ok := err.(interface{ Unwrap() []error }); ok && errors.Is(err, ErrFormat) { // It has the name already.
		return err
	}
	if all, ok := err.(interface{ Unwrap() []error }); ok && strings.Contains(err.Error(), "\n") {
		var errs []error
		for _, e := range all.Unwrap() {
			errs = append(errs, s.explain(e))
		}
		return errors.Join(errs...)
	}
	return fmt.Errorf("%w: %s: %w", ErrFormat, s.Path, printableError{err})
}

//go:embed digits.csv.gz
var digitsFile []byte

// digits is the data set that is part of the program, which examples/data/README.md credits.
func digits(sum *Summary) (*Set, error) {
	open := func() (io.ReadCloser, error) {
		r, err := unpack(bytes.NewReader(digitsFile))
		return io.NopCloser(r), err
	}
	d, schema, err := (&Source{}).readCSV(open, sum)
	if err != nil {
		return nil, fmt.Errorf("built-in digits: %w", err)
	}
	schema.Reading, schema.Separator = 0, "" // The schema is the same in every release.
	for i := range schema.Columns {
		schema.Columns[i].Max = 16
	}
	d.Name, d.Height, d.Width = "digits", 8, 8
	schema.Height, schema.Width = 8, 8
	return &Set{Train: d, Schema: schema}, nil
}

// digest is a hash of what the data say, wherever they lie.
func digest(s *Schema, parts ...*Examples) (string, error) {
	h := sha256.New()
	plain := *s // how the file is written is no part of what it says
	plain.Reading, plain.Separator = 0, ""
	plain.Weighted, plain.Label.Written, plain.Columns = false, nil, slices.Clone(s.Columns)
	for i := range plain.Columns {
		plain.Columns[i].Written = nil
	}
	if err := json.NewEncoder(h).Encode(&plain); err != nil {
		return "", err
	}
	buf := make([]byte, 0, 64<<10)
	write := func(x uint32) {
		if buf = binary.LittleEndian.AppendUint32(buf, x); len(buf) == cap(buf) {
			h.Write(buf)
			buf = buf[:0]
		}
	}
	for _, d := range parts {
		write(uint32(d.N))
		for _, c := range d.Y {
			write(uint32(c))
		}
		for _, v := range d.X {
			write(math.Float32bits(v))
		}
		for _, o := range d.Owner {
			write(uint32(o))
		}
		if d.text != nil {
			for _, c := range d.text.chars {
				write(uint32(c))
			}
		}
	}
	h.Write(buf)
	for _, d := range parts {
		for i := range d.Beside {
			if err := d.Beside[i].digest(h); err != nil {
				return "", err
			}
		}
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}
