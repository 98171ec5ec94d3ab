package table

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
)

// A checkpoint holds a bucket as lists of rows in ascending order of their ids. List 0 has the rows with their optimizer
// state, and list n is the undo record of the n-th latest update, with weights only. Each list is cut into pieces, and
// has at least one. A piece is a raw section named "table/NAME/LIST/INDEX", whose range is the chunk's. Its numbers are
// little-endian:
//
//	u64 version, u32 number of lists, u32 number of pieces in this list, u32 values in a row
//	for each row: i64 id, u64 version of the last push (1 for an initial row, and unless [Table.HasSteps]; 0 in an undo record: no row), f32 values
const (
	sectionPrefix   = "table/"
	pieceHeaderSize = 20
	headBytes       = 16
	// pieceBytes limits the rows of a piece, unless it has only one.
	pieceBytes = 256 << 10
	// maxLists exceeds the largest staleness of a job.
	maxLists = 1 << 12
)

var le = binary.LittleEndian

// ErrSection is wrapped by the errors about checkpoint sections that are malformed, missing or do not fit their table.
var ErrSection = errors.New("bad table section")

// Place says where a checkpoint section belongs among the sections of one chunk.
type Place struct {
	Table string
	List  int // 0 for the rows, and n for the undo record of the n-th latest update
	Index int // of the piece in its list
}

// String returns the name of the section.
func (p Place) String() string {
	return fmt.Sprintf("%s%s/%d/%d", sectionPrefix, p.Table, p.List, p.Index)
}

// PlaceOf parses the name of a checkpoint section, and reports whether the section belongs to a table.
func PlaceOf(section string) (Place, bool) {
	rest, ok := strings.CutPrefix(section, sectionPrefix)
	parts := strings.Split(rest, "/")
	if !ok || len(parts) != 3 {
		return Place{}, false
	}
	list, errList := strconv.ParseUint(parts[1], 10, 31)
	index, errIndex := strconv.ParseUint(parts[2], 10, 31)
	return Place{parts[0], int(list), int(index)}, errList == nil && errIndex == nil
}

// Piece is a decoded checkpoint section of a table. It refers to the section's bytes.
type Piece struct {
	Version uint64 // of the bucket
	Lists   int    // The bucket's checkpoint has its rows and Lists−1 undo records.
	Pieces  int    // in this piece's list
	table   *Table
	width   int
	rows    []byte
}

func recordSize(width int) int { return headBytes + 4*width }

// listWidth returns the number of values in each row of a list.
func (t *Table) listWidth(list int) int {
	if list > 0 {
		return t.Dim
	}
	return t.width()
}

// Decode checks and decodes the bytes of the table's section at the given place. It never panics and copies nothing.
func (t *Table) Decode(at Place, raw []byte) (Piece, error) {
	bad := func(format string, args ...any) (Piece, error) {
		return Piece{}, fmt.Errorf("%w %q: %s", ErrSection, at, fmt.Sprintf(format, args...))
	}
	if len(raw) < pieceHeaderSize {
		return bad("it has only %d bytes", len(raw))
	}
	p := Piece{Version: le.Uint64(raw), Lists: int(le.Uint32(raw[8:])), Pieces: int(le.Uint32(raw[12:])), table: t,
		width: int(le.Uint32(raw[16:])), rows: raw[pieceHeaderSize:]}
	switch {
	case p.width != t.listWidth(at.List):
		return bad("its rows have %d values, and those of the table have %d", p.width, t.listWidth(at.List))
	case len(p.rows)%recordSize(p.width) != 0:
		return bad("it ends inside a row")
	case at.List >= p.Lists || at.Index >= p.Pieces || p.Lists > maxLists || uint64(p.Lists-1) > p.Version || p.Version > math.MaxInt64:
		return bad("it claims %d lists and %d pieces at version %d", p.Lists, p.Pieces, p.Version)
	}
	for i := range p.Len() {
		if i > 0 && p.ID(i) <= p.ID(i-1) {
			return bad("id %d follows id %d", p.ID(i), p.ID(i-1))
		}
		if last := p.last(i); last > max(p.Version-uint64(at.List), 1) || last == 0 && at.List == 0 {
			return bad("id %d has its last push at version %d of %d", p.ID(i), last, p.Version)
		}
	}
	return p, nil
}

// Len returns the number of rows in the piece.
func (p *Piece) Len() int { return len(p.rows) / recordSize(p.width) }

func (p *Piece) record(i int) []byte { return p.rows[i*recordSize(p.width):][:recordSize(p.width)] }

// ID returns the id of row i.
func (p *Piece) ID(i int) int64 { return int64(le.Uint64(p.record(i))) }

func (p *Piece) last(i int) uint64 { return le.Uint64(p.record(i)[8:]) }

// Expired reports whether row i has expired at the piece's version, so that only older versions have it.
func (p *Piece) Expired(i int) bool { return p.Lists > 1 && p.table.expired(p.last(i), p.Version) }

// CopyRow copies the first len(dst) values of row i to dst. The weights come first.
func (p *Piece) CopyRow(dst []float32, i int) {
	values := p.record(i)[headBytes:]
	for j := range dst {
		dst[j] = math.Float32frombits(le.Uint32(values[4*j:]))
	}
}

func appendPieceHeader(raw []byte, version uint64, lists, pieces, width int) []byte {
	raw = le.AppendUint64(raw, version)
	return le.AppendUint32(le.AppendUint32(le.AppendUint32(raw, uint32(lists)), uint32(pieces)), uint32(width))
}

// head is the start of a row in a piece.
type head struct {
	id   int64
	last uint64
}

// putRecord encodes a row into record, which is zeroed and has room for at least these values.
func putRecord(record []byte, h head, values []float32) {
	le.PutUint64(record, uint64(h.id))
	le.PutUint64(record[8:], h.last)
	for j, x := range values {
		le.PutUint32(record[headBytes+4*j:], math.Float32bits(x))
	}
}
