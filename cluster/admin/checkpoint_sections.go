package admin

import (
	"context"

	"tributary/checkpoint"
	"tributary/internal/core/snapshot"
	"tributary/internal/core/table"
)

// SectionReader reads sections of a [Checkpoint] before they are needed, so that a distant server is not slower than a
// near one. It reads at most 32 MiB ahead. Only the goroutine that uses the Checkpoint may use it.
type SectionReader struct {
	ctx     context.Context
	rows    *table.Selection
	ahead   readAhead
	pending []*PendingSection // those that have not arrived, in the order of their requests
}

// PendingSection is a section that has been requested from a [SectionReader].
type PendingSection struct {
	reader  *SectionReader
	section *snapshot.Section
}

// NewSectionReader returns a reader that the caller must close. For sections of a table, rows may select what it returns.
func (c *Checkpoint) NewSectionReader(ctx context.Context, rows *table.Selection) *SectionReader {
	return &SectionReader{ctx: ctx, rows: rows, ahead: readAhead{c: c, links: &serverLinks{sameRows: rows != nil}}}
}

// Request announces that the section with the given entry of file k will be needed after those requested before. Reads
// start only during [PendingSection.Wait], and short sections of one file share a read.
func (r *SectionReader) Request(k, entry int) *PendingSection {
	bytes, a := r.ahead.c.sectionBytes(k, entry), &r.ahead
	if n := len(a.reads); n == a.started.Len() || a.reads[n-1].file != k || a.reads[n-1].bytes+bytes > checkpoint.PieceLen {
		a.reads = append(a.reads, fileRead{file: k, rows: r.rows})
	}
	last := &a.reads[len(a.reads)-1]
	last.entries = append(last.entries, entry)
	last.bytes += bytes
	p := &PendingSection{reader: r}
	r.pending = append(r.pending, p)
	return p
}

// Wait returns the section, once it and all that were requested before it have arrived. A section stays in memory for
// as long as the caller refers to its PendingSection.
func (p *PendingSection) Wait() (*snapshot.Section, error) {
	for r := p.reader; p.section == nil; {
		sections, err := r.ahead.next(r.ctx)
		if err != nil {
			return nil, err
		}
		for _, section := range sections {
			r.pending[0].section = &section
			r.pending[0] = nil
			r.pending = r.pending[1:]
		}
	}
	return p.section, nil
}

// Close cancels the reads that are under way.
func (r *SectionReader) Close() { r.ahead.started.Clear() }
