package export

import (
	"tributary/cluster/admin"
	"tributary/internal/base/pieces"
	"tributary/internal/core/table"
)

// tableScan is one pass over the selected rows of a table.
type tableScan struct {
	rows    table.Selection
	reader  *admin.SectionReader
	cursors []*cursor // by chunk
	ahead   int       // the number of sections that a cursor keeps requested
}

// cursor reads the selected rows of one chunk in ascending order of their ids.
type cursor struct {
	scan        *tableScan
	row         table.Row
	rest        []byte // of the current section
	requested   []*admin.PendingSection
	unrequested []place
}

// scan begins a pass over table t. Its cursors stand before their first rows. The caller must close its reader.
func (s *sections) scan(t *table.Table, rows table.Selection) (*tableScan, error) {
	l, first := s.c.Plan.Layout, table.Place{Table: t.Name}.String()
	if len(s.byName[first]) != l.Chunks() {
		return nil, s.lacks(first, t.Name)
	}
	scan := &tableScan{rows: rows, reader: s.c.NewSectionReader(s.ctx, &rows)}
	for _, p := range s.byName[first] {
		scan.cursors = append(scan.cursors, &cursor{scan: scan, unrequested: []place{p}})
	}
	for index := 1; ; index++ {
		places := s.byName[table.Place{Table: t.Name, Index: index}.String()]
		if len(places) == 0 {
			return scan, nil
		}
		for _, p := range places {
			c := scan.cursors[p.Lo/l.ChunkLen]
			c.unrequested = append(c.unrequested, p)
		}
	}
}

// readEvenly prepares for cursors that advance at about the same pace. Together they request enough for the widest
// window, which also bounds the memory if their paces differ.
func (s *tableScan) readEvenly() {
	s.ahead = max(1, pieces.MaxInFlight/pieces.Len/len(s.cursors))
	for n := 1; n <= s.ahead; n++ {
		for _, c := range s.cursors {
			c.request(n)
		}
	}
}

// request ensures that the next n sections of c have been requested.
func (c *cursor) request(n int) {
	for len(c.requested) < n && len(c.unrequested) > 0 {
		c.requested = append(c.requested, c.scan.reader.Request(c.unrequested[0].file, c.unrequested[0].entry))
		c.unrequested = c.unrequested[1:]
	}
}

// advance moves c to its next row, and reports whether there is one.
func (c *cursor) advance() (ok bool, err error) {
	for {
		if c.row, c.rest, ok = c.scan.rows.Cut(c.rest); ok {
			return true, nil
		}
		c.request(1)
		if len(c.requested) == 0 {
			return false, nil
		}
		x, err := c.requested[0].Wait()
		if err != nil {
			return false, err
		}
		c.rest = x.Raw
		c.requested[0] = nil
		c.requested = c.requested[1:]
		c.request(c.scan.ahead)
	}
}
