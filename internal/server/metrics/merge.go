package metrics

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"

	"tributary/internal/core/ledger"
)

// Merge combines the journal files of several servers, each of which may have gaps, and writes all decisions of the job
// to w. It fails at the first decision that no file has, or on which two files disagree.
func Merge(w io.Writer, files []string) error {
	var all []*cursor
	for _, name := range files {
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		defer f.Close() // only read
		all = append(all, &cursor{name: name, in: bufio.NewReader(f), at: &ledger.Record{}})
	}
	for n := uint64(1); ; n++ {
		var found, later *cursor
		for _, c := range all {
			if err := c.seek(n); err != nil {
				return fmt.Errorf("%s: %w", c.name, err)
			}
			switch {
			case c.at == nil:
			case number(c.at) > n || c.at.Last == nil:
				later = c
			case found != nil && !leadsTo(c.at, found.at):
				return fmt.Errorf("%s and %s differ in decision %d: name the files of one job", found.name, c.name, n)
			default:
				found = c
			}
		}
		if found == nil && later != nil {
			return fmt.Errorf("no file has decision %d, and %s continues with %d: add the file of a server that was running then", n, later.name, number(later.at))
		}
		if found == nil {
			return nil
		}
		if _, err := w.Write(append(found.at.Last.Encode(), '\n')); err != nil {
			return err
		}
	}
}

// cursor is a read position in one journal file.
type cursor struct {
	name string
	in   *bufio.Reader
	at   *ledger.Record // the current line; nil at the end of the file
}

// seek advances to the first line whose decision number is at least n.
func (c *cursor) seek(n uint64) error {
	for c.at != nil && number(c.at) < n {
		line, err := c.in.ReadBytes('\n')
		if errors.Is(err, io.EOF) { // ignore a partial last line
			c.at = nil
			return nil
		}
		if err == nil {
			c.at, _, err = decodeLine(line)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
