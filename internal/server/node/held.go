package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"tributary/checkpoint"
	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
	"tributary/internal/core/table"
	"tributary/internal/server/ctl"
)

// This file serves checkpoint files to exports and backups. It involves no state machine, so training never waits.

// maxReaders limits the exports and backups for which a server keeps files open.
const maxReaders = 64

// readers holds the open files of each reader, by its name.
type readers struct {
	mu sync.Mutex
	of map[string]*hold // guarded by mu
}

// hold is one reader's open files of a checkpoint, by shard.
type hold struct {
	files  map[int]*heldFile
	tables []table.Table
	expiry *time.Timer
}

type heldFile struct {
	*checkpoint.Held
	verify   sync.Once
	progress atomic.Int64
	verified chan struct{}
	sections []checkpoint.Entry // valid once verified is closed, as is err
	err      error
	reading  sync.Mutex // held while sections are read, because calls of [Node.Answer] may be concurrent
}

// holdOf parses a request and returns its reader's files. It opens them at the reader's first request.
func (n *Node) holdOf(req []byte) (h *hold, q ctl.FileRequest, err error) {
	if err := json.Unmarshal(req, &q); err != nil {
		return nil, q, fmt.Errorf("request for a checkpoint file: %w", err)
	}
	all := &n.readers
	if h = all.renew(q.Reader); h != nil { // Finding the job may mean decoding and compiling its record.
		return h, q, nil
	}
	run := n.readable(q.Job)
	all.mu.Lock()
	defer all.mu.Unlock()
	switch h = all.of[q.Reader]; {
	case h != nil: // Another of the reader's first requests has just opened them.
		return h, q, nil
	case run == nil || run.rec.Submission != q.Submission:
		return nil, q, fmt.Errorf("the server does not run job %.64q", q.Job)
	case len(all.of) >= maxReaders:
		return nil, q, fmt.Errorf("the server already serves %d exports and backups", maxReaders)
	}
	h = &hold{files: map[int]*heldFile{}, tables: run.pipe.Tables()}
	dir := run.folder()
	// A file that cannot be opened is no copy, and the reader reports a part without any.
	_ = dir.List(func(id ledger.CheckpointID) bool { return id == q.Cut }, func(p ledger.Part, _ uint32) {
		if h.files[p.Shard] == nil {
			if f, err := dir.Hold(p); err == nil {
				h.files[p.Shard] = &heldFile{Held: f, verified: make(chan struct{})}
			}
		}
	})
	h.expiry = time.AfterFunc(ctl.HoldTime, func() { all.release(func(name string) bool { return name == q.Reader }) })
	all.of[q.Reader] = h
	return h, q, nil
}

// readable returns the job whose files a reader asks for, or nil. A node without connections runs no job and only serves
// [Node.Answer], so it takes the job from its folder.
func (n *Node) readable(name string) *jobRun {
	if run := n.run([]byte(name)); run != nil || n.opts.Control != nil {
		return run
	}
	l := n.identify(n.folderOf(name), name)
	if l.job == nil {
		return nil
	}
	run, _ := newJobRun(n, l.job) // The reader has compiled the same record.
	return run
}

// renew returns the files of the named reader, and keeps them open for longer. It returns nil if the reader has none.
func (r *readers) renew(name string) *hold {
	r.mu.Lock()
	defer r.mu.Unlock()
	h := r.of[name]
	if h != nil {
		h.expiry.Reset(ctl.HoldTime)
	}
	return h
}

// release closes the files of the readers whose names match.
func (r *readers) release(match func(name string) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, h := range r.of {
		if match(name) {
			h.expiry.Stop()
			for _, f := range h.files {
				f.Close()
			}
			delete(r.of, name)
		}
	}
}

// fileHold handles a request to open the files of a checkpoint, or to keep them open.
func (n *Node) fileHold(req []byte) (any, error) {
	h, _, err := n.holdOf(req)
	if err != nil {
		return nil, err
	}
	var files []ctl.HeldFile
	for k, f := range h.files {
		files = append(files, ctl.HeldFile{Shard: k, Size: f.Size, Seal: f.Seal})
	}
	return files, nil
}

// fileRelease handles a request to close the files of the reader whose name is req.
func (n *Node) fileRelease(req []byte) (any, error) {
	n.readers.release(func(name string) bool { return name == string(req) })
	return nil, nil
}

var errVerifying = errors.New("the server is still verifying the file")

// verified returns the file that a request names. The first call starts to verify it in the background, and the error
// is errVerifying if that does not end soon.
func (h *hold) verified(q *ctl.FileRequest) (*heldFile, error) {
	f := h.files[q.Shard]
	if f == nil || f.Seal != q.Seal {
		return nil, errors.New("the server no longer has the file")
	}
	f.verify.Do(func() {
		go func() { // It ends when the file is closed, at the latest.
			f.sections, f.err = f.Verify(func(done, _ int64) { f.progress.Store(done) })
			close(f.verified)
		}()
	})
	select {
	case <-f.verified:
		return f, f.err
	case <-time.After(500 * time.Millisecond):
		return f, errVerifying
	}
}

// fileIndex handles a request to verify a file and list its sections.
func (n *Node) fileIndex(req []byte) (any, error) {
	h, q, err := n.holdOf(req)
	if err != nil {
		return nil, err
	}
	f, err := h.verified(&q)
	if errors.Is(err, errVerifying) {
		return ctl.FileIndex{Busy: true, Done: f.progress.Load()}, nil
	} else if err != nil {
		return nil, err
	}
	return ctl.FileIndex{Sections: f.sections}, nil
}

// fileRead handles a request for sections or a piece of a file. The reply has sections in the format of
// [checkpoint.Encode], which has a checksum. NATS passes the requests of one subject to a server one at a time.
func (n *Node) fileRead(req []byte) (any, error) {
	h, q, err := n.holdOf(req)
	if err != nil {
		return nil, err
	}
	f, err := h.verified(&q)
	if err != nil {
		return nil, err
	}
	if len(q.Sections) == 0 {
		piece, err := f.Piece(q.At)
		return ctl.Binary(checkpoint.Encode([]snapshot.Section{{Raw: piece}})), err
	}
	f.reading.Lock()
	defer f.reading.Unlock()
	all := make([]snapshot.Section, len(q.Sections))
	defer snapshot.Recycle(all)
	for i, entry := range q.Sections {
		if all[i], err = f.Section(entry); err == nil && q.Rows != nil {
			all[i].Raw, err = q.Rows.From(h.tables, &all[i])
		}
		if err != nil {
			return nil, err
		}
	}
	return ctl.Binary(checkpoint.Encode(all)), nil
}
