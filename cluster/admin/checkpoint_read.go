package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"tributary/checkpoint"
	"tributary/internal/base/pieces"
	"tributary/internal/base/pieces/flow"
	"tributary/internal/core/snapshot"
	"tributary/internal/core/table"
	"tributary/internal/server/ctl"
)

// Sections returns the sections with the given entries of file k. For those of a table, rows may select what it returns.
// Each call takes a round trip, which a [SectionReader] avoids.
func (c *Checkpoint) Sections(ctx context.Context, k int, entries []int, rows *table.Selection) ([]snapshot.Section, error) {
	read := fileRead{file: k, entries: entries, rows: rows}
	for _, entry := range entries {
		read.bytes += c.sectionBytes(k, entry)
	}
	r := readAhead{c: c, links: &c.links, reads: []fileRead{read}}
	return r.next(ctx)
}

// sectionBytes returns the length of a section, or 0 for one that the server will refuse because it does not exist.
func (c *Checkpoint) sectionBytes(k, entry int) int {
	if all := c.Files[k].Sections; entry >= 0 && entry < len(all) {
		return all[entry].Bytes
	}
	return 0
}

// Copy writes the bytes of file k to w.
func (c *Checkpoint) Copy(ctx context.Context, k int, w io.Writer) error {
	if local := c.openLocal(ctx, k); local != nil {
		defer local.Close()
		return copyLocal(ctx, local, w)
	}
	r := readAhead{c: c, links: &c.links}
	defer r.started.Clear()
	for at, size := int64(0), c.Files[k].Size; at < size; at += checkpoint.PieceLen {
		r.reads = append(r.reads, fileRead{file: k, at: at, bytes: int(min(size-at, checkpoint.PieceLen))})
	}
	for len(r.reads) > 0 {
		s, err := r.next(ctx)
		if err == nil {
			_, err = w.Write(s[0].Raw)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// fileRead describes one request file-read, for sections or else for the piece at an offset.
type fileRead struct {
	file    int
	entries []int
	rows    *table.Selection
	at      int64
	bytes   int // in the file
}

// serverLinks holds the flow control for each server.
type serverLinks struct {
	byServer map[string]*flow.Link
	// sameRows is true if all reads select the same part of their rows. The windows then count the bytes in the files,
	// because only those are known before a read.
	sameRows bool
}

func (s *serverLinks) to(server string, received func() uint64) *flow.Link {
	if s.byServer == nil {
		s.byServer = map[string]*flow.Link{}
	}
	if s.byServer[server] == nil {
		s.byServer[server] = &flow.Link{Received: received}
	}
	return s.byServer[server]
}

// readAhead performs a list of reads, as many at a time as the links allow.
type readAhead struct {
	c       *Checkpoint
	links   *serverLinks
	reads   []fileRead                     // whose results have not been returned
	started flow.Queue[[]snapshot.Section] // the first of reads
}

// next returns the result of the first read. It asks the servers that have the file in turn, until one answers or
// [Checkpoint.Wait] has passed.
func (r *readAhead) next(ctx context.Context) ([]snapshot.Section, error) {
	c, k := r.c, r.reads[0].file
	f := &c.Files[k]
	r.started.Waiting = func() {
		c.Progress(fmt.Sprintf("waiting: server %s has not yet sent the next piece of part %d of the checkpoint", f.servers[0], k))
	}
	for began := time.Now(); ; {
		var failures []string
		for range f.servers {
			r.start(ctx, time.Since(began))
			s, err := r.started.Take()
			if err == nil {
				r.reads = r.reads[1:]
				r.start(ctx, 0)
				return s, nil
			}
			r.started.Clear()
			failures = append(failures, err.Error())
			f.servers = append(f.servers[1:], f.servers[0])
		}
		err := c.unreadable(k, errors.New(strings.Join(failures, "; ")))
		if !Sleep(ctx, 100*time.Millisecond) {
			return nil, ctx.Err()
		}
		if time.Since(began) >= c.Wait {
			return nil, fmt.Errorf("%w; try again when the servers are back", err)
		}
		c.Progress("waiting: " + err.Error())
	}
}

// start begins the reads for which there is room. failing is the time for which the first of them has failed.
func (r *readAhead) start(ctx context.Context, failing time.Duration) {
	for _, read := range r.reads[r.started.Len():] {
		f := &r.c.Files[read.file]
		link := r.links.to(f.servers[0], r.c.Received)
		if !r.started.HasRoom(link, read.bytes) {
			return
		}
		patience := r.c.Wait - failing
		if len(f.servers) > 1 { // Another copy is tried soon, unless that has not helped.
			patience = min(patience, failing)
		}
		call := pieces.Call{Peer: f.servers[0], Bytes: read.bytes, Patience: max(patience, flow.ShortPatience)}
		if len(f.servers) > 1 && failing < r.c.Wait { // Only the last copy to be tried gets the time of the slowest link.
			call.Longest = r.c.Wait - failing
		}
		q := r.c.request
		q.Shard, q.Seal = read.file, f.seal
		q.Sections, q.Rows, q.At = read.entries, read.rows, read.at
		r.started.Start(ctx, link, read.bytes, func(ctx context.Context) ([]snapshot.Section, error) {
			return r.read(ctx, link, call, &q)
		})
	}
}

// read sends q to one server, and verifies the answer.
func (r *readAhead) read(ctx context.Context, link *flow.Link, call pieces.Call, q *ctl.FileRequest) ([]snapshot.Section, error) {
	req, _ := json.Marshal(q) // No field can fail to encode.
	var reply ctl.Binary
	err := r.c.askOne(ctx, link, call, "file-read", func(ctx context.Context) (int, error) {
		err := r.c.Ask(ctx, call.Peer, "file-read", req, &reply)
		if r.links.sameRows {
			return call.Bytes, err
		}
		return len(reply), err
	})
	if err != nil {
		return nil, err
	}
	s, err := checkpoint.Decode(reply)
	if want := max(1, len(q.Sections)); err == nil && len(s) != want {
		err = fmt.Errorf("server %s has sent %d sections instead of %d", call.Peer, len(s), want)
	}
	return s, err
}

// askOne performs a call to the endpoint named what, and adds the server's name to its error.
func (c *Checkpoint) askOne(ctx context.Context, link *flow.Link, call pieces.Call, what string, send func(context.Context) (int, error)) error {
	err := link.Do(ctx, flow.Request{Call: call, Send: send, Probe: func(ctx context.Context) error {
		return ctl.Probe(ctx, c.Ask, call.Peer, what)
	}})
	if errors.Is(err, flow.ErrSilent) {
		return fmt.Errorf("server %s does not answer: %w", call.Peer, context.DeadlineExceeded)
	}
	if refused := Refusal(""); errors.As(err, &refused) {
		return fmt.Errorf("server %s: %w", call.Peer, err)
	}
	return err
}

// index asks a server how far it has verified the file that q names, and for its sections.
func (c *Checkpoint) index(ctx context.Context, server string, q *ctl.FileRequest) (index ctl.FileIndex, err error) {
	req, _ := json.Marshal(q) // No field can fail to encode.
	call := pieces.Call{Peer: server, Patience: indexWait}
	err = c.askOne(ctx, &flow.Link{Received: c.Received}, call, "file-index", func(ctx context.Context) (int, error) {
		return 0, c.Ask(ctx, server, "file-index", req, &index)
	})
	return index, err
}

// indexWait is how long a server may be silent after a request file-index.
const indexWait = 10 * time.Second
