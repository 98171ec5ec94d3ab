package node

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"tributary/checkpoint"
	"tributary/comm"
	"tributary/internal/core/ledger"
	"tributary/internal/server/ctl"
)

const (
	maxPieces = 1 << 26 // 32 TiB
)

// arrival parses a request about one shard's part of a job's initial checkpoint, and returns the part, the request and
// its payload. It validates the names in the request, because they become file names.
func (n *Node) arrival(req []byte) (a checkpoint.Arrival, q ctl.PartRequest, data []byte, err error) {
	line, data, _ := bytes.Cut(req, []byte{'\n'})
	if err := json.Unmarshal(line, &q); err != nil {
		return a, q, nil, fmt.Errorf("part of an initial checkpoint: %w", err)
	}
	for _, name := range []string{q.Job, q.First} {
		if err := comm.ValidToken(name); err != nil {
			return a, q, nil, fmt.Errorf("part of an initial checkpoint: %w", err)
		}
	}
	if q.Shard < 0 || q.Shard >= ledger.MaxShards || q.Piece < 0 || q.Piece >= maxPieces ||
		q.Bytes < 0 || q.Bytes > maxPieces*checkpoint.PieceLen || len(data) > checkpoint.PieceLen {
		return a, q, nil, fmt.Errorf("part of an initial checkpoint: %s with %d bytes is out of bounds", line, len(data))
	}
	return checkpoint.Arrival{Dir: checkpoint.Dir{Path: n.folderOf(q.Job)}, Shard: q.Shard, Digest: q.First}, q, data, nil
}

// partDraft handles a request for a file into which the submitter writes a part of an initial checkpoint itself. A node
// without direct connections takes all data through the broker.
func (n *Node) partDraft(req []byte) (any, error) {
	a, _, _, err := n.arrival(req)
	if err != nil {
		return nil, err
	}
	if n.opts.Direct == "" {
		return nil, errors.New("this server takes initial parameters only through the broker")
	}
	path, err := a.NewDraft()
	return ctl.PartDraft{Path: path}, err
}

func (n *Node) partSums(req []byte) (any, error) {
	a, q, _, err := n.arrival(req)
	if err != nil {
		return nil, err
	}
	sums, err := a.Sums(q.Piece, ctl.MaxSums)
	return ctl.PartSums{Sums: sums}, err
}

func (n *Node) partPut(req []byte) (any, error) {
	a, q, data, err := n.arrival(req)
	if err == nil {
		err = a.Put(q.Piece, data)
	}
	return map[string]bool{"ok": err == nil}, err
}

// partWhole handles a request that asks whether this node has a complete part of a job's initial checkpoint.
func (n *Node) partWhole(req []byte) (any, error) {
	a, q, _, err := n.arrival(req)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	run := n.jobs[q.Job]
	n.mu.Unlock()
	if run != nil {
		a.Dir = run.folder()
	}
	whole, err := a.Whole()
	return ctl.PartSealed{Whole: whole}, err
}

// partSeal handles a request to verify and sync an uploaded part of an initial checkpoint. If that takes more than a
// second, it replies Busy and continues in the background, and the client repeats the request.
func (n *Node) partSeal(req []byte) (any, error) {
	a, q, _, err := n.arrival(req)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	s := n.seals[a.Name()]
	if s == nil {
		s = &sealing{done: make(chan struct{})}
		n.seals[a.Name()] = s
		n.sealing.Go(func() {
			s.whole, s.err = a.Seal(q.Bytes)
			close(s.done)
		})
	}
	n.mu.Unlock()
	select {
	case <-s.done:
	case <-time.After(time.Second):
		return ctl.PartSealed{Busy: true}, nil
	}
	n.mu.Lock()
	delete(n.seals, a.Name())
	n.mu.Unlock()
	return ctl.PartSealed{Whole: s.whole}, s.err
}

// sealing tracks the background verification and sync of an uploaded checkpoint part.
type sealing struct {
	done  chan struct{}
	whole bool // valid once done is closed, as is err
	err   error
}
