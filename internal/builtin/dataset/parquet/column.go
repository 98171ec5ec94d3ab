package parquet

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"math"
	"math/big"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"tributary/internal/builtin/dataset"
)

// column turns the values of one column into cells.
type column struct {
	index int // The column's place among the leaves of the schema.
	// number converts a value, and reports whether a float64 holds it exactly. It is nil for a column of text.
	number func(*parquet.Value) (float64, bool)
	// text appends a value as a CSV file has it. It is nil if number is always exact.
	text    func([]byte, parquet.Value) []byte
	layout  string // as in [dataset.Cells]
	strings bool   // The file stores the values as text.

	pages  parquet.Pages
	page   parquet.Page
	values parquet.ValueReader
	// A page may have indexes into a dictionary. Its entries are then converted once, and not for each row.
	dictionary parquet.Dictionary
	entries    []string
	amounts    []float64 // the entries of a column of numbers
	indexes    []int32   // Those of the page that have not been read.
	levels     []byte    // For each row that has not been read, 0 if it is null. It is empty if the column has no nulls.
	left       int       // The rows of the page that have not been read.

	numbers []float64
	cells   []string
	buffer  []byte
	ends    []int
	binary  bool // Some value was not UTF-8.
}

// newColumn returns nil for a column of binary data. Booleans are spelled as the same program spells them in CSV, so that both of its files
// have one digest.
func newColumn(c *parquet.Column, f *parquet.File, pandas bool) *column {
	out := &column{index: c.Index()}
	logical, kind := logicalType(c, f), c.Type().Kind()
	switch t := logical.(type) {
	case *format.NullType:
		out.text = func(b []byte, _ parquet.Value) []byte { return b }
	case *format.DateType:
		out.layout, out.number = time.DateOnly, func(v *parquet.Value) (float64, bool) { return date(86400*int64(v.Int32()), 1) }
		out.text = func(b []byte, v parquet.Value) []byte {
			return time.Unix(86400*int64(v.Int32()), 0).UTC().AppendFormat(b, time.DateOnly)
		}
	case *format.TimestampType:
		parts := perSecond(t.Unit)
		out.layout, out.number = time.RFC3339, func(v *parquet.Value) (float64, bool) { return date(v.Int64(), parts) }
		out.text = timeText(t.Unit, kind, time.RFC3339Nano)
	case *format.TimeType:
		out.text = timeText(t.Unit, kind, "15:04:05.999999999")
	case *format.DecimalType:
		out.text = func(b []byte, v parquet.Value) []byte { return appendDecimal(b, v, int(t.Scale)) }
	case *format.UUIDType:
		out.text = func(b []byte, v parquet.Value) []byte { return hex.AppendEncode(append(b, "uuid-"...), v.ByteArray()) }
	case *format.Float16Type:
		out.number = func(v *parquet.Value) (float64, bool) { return half(binary.LittleEndian.Uint16(v.ByteArray())), true }
	case *format.IntType:
		out.integers(kind, t.IsSigned)
	case *format.StringType, *format.EnumType, nil:
		out.plain(kind, pandas)
	}
	if out.number == nil && out.text == nil {
		return nil
	}
	return out
}

// logicalType returns nil for a column without one. The library translates the annotations of old files, but does not know Float16.
func logicalType(c *parquet.Column, f *parquet.File) format.LogicalTypeValue {
	if t := c.Type().LogicalType(); t != nil {
		return t.Value
	}
	if c.Type().Kind() == parquet.FixedLenByteArray && c.Type().Length() == 2 {
		for _, element := range f.Metadata().Schema {
			if t, ok := element.LogicalType.Value.(*format.Float16Type); ok && element.Name == c.Name() {
				return t
			}
		}
	}
	return nil
}

// plain sets the conversion of a column whose physical type says all about it.
func (c *column) plain(kind parquet.Kind, pandas bool) {
	switch kind {
	case parquet.Boolean:
		spelling := map[bool]string{false: "false", true: "true"}
		if pandas {
			spelling = map[bool]string{false: "False", true: "True"}
		}
		c.text = func(b []byte, v parquet.Value) []byte { return append(b, spelling[v.Boolean()]...) }
	case parquet.Int32, parquet.Int64:
		c.integers(kind, true)
	case parquet.Float:
		c.number = func(v *parquet.Value) (float64, bool) { return float64(v.Float()), true }
	case parquet.Double:
		c.number = func(v *parquet.Value) (float64, bool) { return v.Double(), true }
	case parquet.Int96: // Spark writes timestamps as nanoseconds of a Julian day.
		c.text = func(b []byte, v parquet.Value) []byte {
			const julianDayOf1970 = 2440588
			x := v.Int96()
			return time.Unix(86400*(int64(x[2])-julianDayOf1970), int64(x[1])<<32|int64(x[0])).UTC().AppendFormat(b, time.RFC3339Nano)
		}
	case parquet.ByteArray:
		c.strings = true
		c.text = func(b []byte, v parquet.Value) []byte { return append(b, v.ByteArray()...) }
	}
}

func (c *column) integers(kind parquet.Kind, signed bool) {
	const exact = 1 << 53
	switch {
	case kind == parquet.Int32 && signed:
		c.number = func(v *parquet.Value) (float64, bool) { return float64(v.Int32()), true }
	case kind == parquet.Int32:
		c.number = func(v *parquet.Value) (float64, bool) { return float64(v.Uint32()), true }
	case signed:
		c.number = func(v *parquet.Value) (float64, bool) {
			return float64(v.Int64()), -exact <= v.Int64() && v.Int64() <= exact
		}
		c.text = func(b []byte, v parquet.Value) []byte { return strconv.AppendInt(b, v.Int64(), 10) }
	default:
		c.number = func(v *parquet.Value) (float64, bool) { return float64(v.Uint64()), v.Uint64() <= exact }
		c.text = func(b []byte, v parquet.Value) []byte { return strconv.AppendUint(b, v.Uint64(), 10) }
	}
}

// date converts parts of seconds since 1970 to seconds, and reports whether [dataset.Cells] can have them as a number.
func date(n, perSecond int64) (float64, bool) {
	const year1000, year10000 = -30610224000, 253402300800
	seconds := n / perSecond
	return float64(seconds), seconds*perSecond == n && year1000 <= seconds && seconds < year10000
}

func perSecond(unit format.TimeUnit) int64 {
	switch unit.Value.(type) {
	case *format.MilliSeconds:
		return 1e3
	case *format.MicroSeconds:
		return 1e6
	}
	return 1e9
}

func timeText(unit format.TimeUnit, kind parquet.Kind, layout string) func([]byte, parquet.Value) []byte {
	perSecond := perSecond(unit)
	return func(b []byte, v parquet.Value) []byte {
		n := v.Int64()
		if kind == parquet.Int32 {
			n = int64(v.Int32())
		}
		return time.Unix(n/perSecond, n%perSecond*(1e9/perSecond)).UTC().AppendFormat(b, layout)
	}
}

// appendDecimal writes an integer that stands for itself divided by 10 to the power of scale.
func appendDecimal(b []byte, v parquet.Value, scale int) []byte {
	const mostDigits = 76
	start := len(b)
	switch v.Kind() {
	case parquet.Int32:
		b = strconv.AppendInt(b, int64(v.Int32()), 10)
	case parquet.Int64:
		b = strconv.AppendInt(b, v.Int64(), 10)
	default: // The bytes are big-endian, in two's complement.
		raw := v.ByteArray()
		n := new(big.Int).SetBytes(raw)
		if len(raw) > 0 && raw[0] >= 0x80 {
			n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(8*len(raw))))
		}
		b = n.Append(b, 10)
	}
	if scale == 0 {
		return b
	}
	if scale < 0 || scale > mostDigits {
		return strconv.AppendInt(append(b, 'e'), -int64(scale), 10)
	}
	if b[start] == '-' {
		start++
	}
	for len(b)-start <= scale {
		b = slices.Insert(b, start, '0')
	}
	return slices.Insert(b, len(b)-scale, '.')
}

// half converts an IEEE 754 number of 16 bits.
func half(bits uint16) float64 {
	sign, exponent, fraction := 1-2*float64(bits>>15), int(bits>>10&31), float64(bits&1023)
	switch {
	case exponent == 0:
		return sign * math.Ldexp(fraction, -24)
	case exponent < 31:
		return sign * math.Ldexp(1024+fraction, exponent-25)
	case fraction == 0:
		return math.Inf(int(sign))
	}
	return math.NaN()
}

// read returns the next len(scratch) cells. Integers that a float64 would round, such as IDs, make text of their batch.
func (c *column) read(scratch []parquet.Value) (dataset.Cells, error) {
	c.numbers, c.cells = c.numbers[:0], c.cells[:0]
	exact := c.number != nil
	for rest := scratch; len(rest) > 0; {
		if err := c.nextPage(); err != nil {
			return dataset.Cells{}, err
		}
		values := rest[:min(len(rest), c.left)]
		rest, c.left = rest[len(values):], c.left-len(values)
		if c.values == nil {
			c.appendEntries(len(values))
		} else if err := c.fill(values); err != nil {
			return dataset.Cells{}, err
		} else if c.number == nil { // The bytes of a value are valid only as long as its page.
			c.cells = c.appendText(c.cells, values)
		} else {
			var ok bool
			c.numbers, ok = c.appendNumbers(c.numbers, values)
			exact = exact && ok
		}
	}
	switch {
	case exact:
		return dataset.Cells{Numbers: c.numbers, Layout: c.layout}, nil
	case c.number != nil:
		c.cells = c.appendText(c.cells, scratch)
	case c.binary:
		return dataset.Cells{}, nil
	}
	return dataset.Cells{Text: c.cells}, nil
}

func (c *column) appendNumbers(numbers []float64, values []parquet.Value) (_ []float64, exact bool) {
	exact = true
	for i := range values {
		x, ok := math.NaN(), true
		if v := &values[i]; !v.IsNull() {
			x, ok = c.number(v)
		}
		numbers, exact = append(numbers, x), exact && ok
	}
	return numbers, exact
}

// appendText converts values with one allocation for all of them.
func (c *column) appendText(cells []string, values []parquet.Value) []string {
	c.buffer, c.ends = c.buffer[:0], c.ends[:0]
	for _, v := range values {
		if !v.IsNull() {
			c.buffer = c.text(c.buffer, v)
		}
		c.ends = append(c.ends, len(c.buffer))
	}
	c.binary = c.binary || !utf8.Valid(c.buffer)
	all, start := string(c.buffer), 0
	for _, end := range c.ends {
		cells, start = append(cells, all[start:end]), end
	}
	return cells
}

// appendEntries appends the next rows of a page that has indexes into the dictionary.
func (c *column) appendEntries(rows int) {
	if c.number == nil {
		c.cells = lookUp(c, c.cells, rows, c.entries, "")
	} else {
		c.numbers = lookUp(c, c.numbers, rows, c.amounts, math.NaN())
	}
}

func lookUp[T any](c *column, cells []T, rows int, entries []T, null T) []T {
	indexes := c.indexes
	for i := range rows {
		cell := null
		if len(c.levels) == 0 || c.levels[i] > 0 {
			cell, indexes = entries[indexes[0]], indexes[1:]
		}
		cells = append(cells, cell)
	}
	c.indexes, c.levels = indexes, c.levels[min(rows, len(c.levels)):]
	return cells
}

var errFewValues = errors.New("it has fewer values than the file has rows")

// fill reads len(values) values from the current page.
func (c *column) fill(values []parquet.Value) error {
	for len(values) > 0 {
		n, err := c.values.ReadValues(values)
		if err != nil && err != io.EOF {
			return err
		}
		if n == 0 {
			return errFewValues
		}
		values = values[n:]
	}
	return nil
}

// nextPage reads pages until the current one has rows left.
func (c *column) nextPage() (err error) {
	for c.left <= 0 {
		c.release()
		if c.page, err = c.pages.ReadPage(); err == io.EOF {
			return errFewValues
		} else if err != nil {
			return err
		}
		c.left = int(c.page.NumValues())
		dictionary := c.page.Dictionary()
		if dictionary == nil || c.number != nil && c.text != nil { // Numbers that may become text need their values.
			c.values = c.page.Values()
			continue
		}
		if dictionary != c.dictionary {
			values := make([]parquet.Value, dictionary.Len())
			for i := range values {
				values[i] = dictionary.Index(int32(i))
			}
			if c.dictionary = dictionary; c.number == nil {
				c.entries = c.appendText(c.entries[:0], values)
			} else {
				c.amounts, _ = c.appendNumbers(c.amounts[:0], values)
			}
		}
		data := c.page.Data()
		c.indexes, c.levels = data.Int32(), c.page.DefinitionLevels()
	}
	return nil
}

func (c *column) release() {
	if c.page != nil {
		parquet.Release(c.page)
	}
	c.page, c.values, c.left = nil, nil, 0
}

func (c *column) close() error {
	c.release()
	if c.pages == nil {
		return nil
	}
	pages := c.pages
	c.pages = nil
	return pages.Close()
}
