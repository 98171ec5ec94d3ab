package metrics

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"

	"tributary/ledger"
)

// Merge writes all decisions of a job, from the journals of servers that each may have missed some.
// It stops with an error at the first that none has, or that two have differently.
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
			return fmt.Errorf("no file has decision %d, and %s goes on with %d: add that of a server that was up then", n, later.name, number(later.at))
		}
		if found == nil {
			return nil
		}
		if _, err := w.Write(append(found.at.Last.Encode(), '\n')); err != nil {
			return err
		}
	}
}

// cursor reads a journal.
type cursor struct {
	name string
	in   *bufio.Reader
	at   *ledger.Record // its present line; nil: it has ended
}

// seek goes to the first line with number n or above.
func (c *cursor) seek(n uint64) error {
	for c.at != nil && number(c.at) < n {
		line, err := c.in.ReadBytes('\n')
		if errors.Is(err, io.EOF) { // half a line is none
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
