// Package mirror copies a trainer's files to the disks of other machines (docs/internals/protocol.md, "Mirrors").
//
// Each script of a job has a [Mirror]. Scripts that share its folder share a disk, and copy nothing among themselves. One
// of them, the agent, speaks for the disk and makes its copies. A script also speaks while it has a note for the others.
package mirror

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	beatEvery = time.Second
	silence   = 5 * time.Second // after which a process counts as lost
	pollEvery = 5 * time.Millisecond
)

// Mirror is one script's part. Its methods are for one goroutine.
type Mirror struct {
	nc      *nats.Conn
	subject string
	id      string
	disk    disk
	changed chan struct{} // wakes the goroutine that makes the copies
	end     func()
	copying sync.Mutex // is held during a copy
	telling sync.Mutex // keeps scans and the messages about them in order

	mu     sync.Mutex
	own    status          // guarded by mu
	speaks bool            // guarded by mu
	peers  map[string]peer // guarded by mu
}

type peer struct {
	status
	heard time.Time
}

// Open joins the mirrors on a subject, with the manifests and copies in a folder. The caller must call [Mirror.Close].
func Open(ctx context.Context, nc *nats.Conn, subject, folder, machine string) (*Mirror, error) {
	if err := os.MkdirAll(folder, 0o777); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	m := &Mirror{nc: nc, subject: subject, id: rand.Text(), disk: disk(folder), changed: make(chan struct{}, 1), peers: map[string]peer{}}
	m.own = status{ID: m.id, Machine: machine, Hello: true}
	var running sync.WaitGroup
	m.end = func() { cancel(); running.Wait() }
	for subject, handle := range map[string]nats.MsgHandler{subject: m.receive, subject + "." + m.id: m.serve} {
		sub, err := nc.Subscribe(subject, handle)
		if err != nil {
			cancel()
			return nil, err
		}
		context.AfterFunc(ctx, func() { _ = sub.Unsubscribe() }) // It fails only if the connection has ended.
	}
	m.refresh()
	if err := nc.Flush(); err != nil {
		cancel()
		return nil, err
	}
	running.Go(func() { m.beat(ctx) })
	running.Go(func() { m.makeCopies(ctx) })
	return m, nil
}

// Close ends the copying, and tells the others.
func (m *Mirror) Close() {
	m.end()
	m.telling.Lock()
	defer m.telling.Unlock()
	m.mu.Lock()
	m.own.Silent = true
	m.mu.Unlock()
	m.publish(status{ID: m.id, Silent: true})
	_ = m.nc.FlushTimeout(beatEvery / 2) // Otherwise the others notice the silence.
}

func (m *Mirror) publish(s status) {
	text, _ := json.Marshal(s)        // The note was decoded from JSON.
	_ = m.nc.Publish(m.subject, text) // The next beat repeats it.
}

func (m *Mirror) view() view {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.peers, func(_ string, p peer) bool { return time.Since(p.heard) > silence })
	v := view{m.own}
	for _, p := range m.peers {
		v = append(v, p.status)
	}
	return v
}

func (m *Mirror) isLive(process string) bool {
	return slices.ContainsFunc(m.view(), func(s status) bool { return s.ID == process })
}

// refresh scans the disk, and tells the others if this process speaks.
func (m *Mirror) refresh() {
	m.telling.Lock()
	defer m.telling.Unlock()
	id, held, err := m.disk.scan()
	isAgent := m.view().isAgent()
	m.mu.Lock()
	m.own.Disk, m.own.Holds = id, nil
	for _, x := range held {
		m.own.Holds = append(m.own.Holds, x.Entry)
	}
	s, spoke := m.own, m.speaks
	speaks := err == nil && !s.Silent && (isAgent || s.Hello || s.Note != nil)
	m.speaks, m.own.Hello = speaks, false
	m.mu.Unlock()
	if speaks {
		m.publish(s)
	} else if spoke {
		m.publish(status{ID: m.id, Silent: true})
	}
}

func (m *Mirror) receive(raw *nats.Msg) {
	var s status
	if json.Unmarshal(raw.Data, &s) != nil || s.ID == m.id {
		return
	}
	m.mu.Lock()
	before, isKnown := m.peers[s.ID]
	m.peers[s.ID] = peer{s, time.Now()}
	if s.Silent {
		delete(m.peers, s.ID)
	}
	succeeds := s.Silent && before.Disk == m.own.Disk && !m.speaks
	m.mu.Unlock()
	if s.Hello || succeeds {
		m.refresh()
	}
	if !isKnown || s.Silent || !slices.Equal(s.Holds, before.Holds) || len(s.Failed) != len(before.Failed) {
		m.wake()
	}
}

func (m *Mirror) wake() {
	select {
	case m.changed <- struct{}{}:
	default:
	}
}

func (m *Mirror) beat(ctx context.Context) {
	for sleep(ctx, beatEvery) {
		m.refresh()
		m.wake()
	}
}

func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

func (m *Mirror) makeCopies(ctx context.Context) {
	for {
		select {
		case <-m.changed:
		case <-ctx.Done():
			return
		}
		e, isDue := m.view().due()
		if !isDue {
			continue
		}
		if err := m.copyHere(ctx, e); err != nil && ctx.Err() == nil {
			m.mu.Lock()
			failed := map[int64]string{e.Stamp: err.Error()} // Views share the earlier map.
			maps.Copy(failed, m.own.Failed)
			m.own.Failed = failed
			m.mu.Unlock()
			m.refresh()
		}
		m.wake()
	}
}

// Keep makes the file or folder at an absolute path the newest entry of its name, and waits until other disks have copied
// it. It returns an error if there are other disks, and none has.
func (m *Mirror) Keep(ctx context.Context, e Entry, path string) error {
	e.Stamp = time.Now().UnixMicro()
	if known := m.view().entries(); len(known) > 0 {
		e.Stamp = max(e.Stamp, known[0].Stamp+1)
	}
	if err := m.disk.record(e, path); err != nil {
		return err
	}
	m.disk.prune(m.isLive)
	m.refresh()
	v := m.view()
	for ; len(v.owing(e)) > 0; v = m.view() {
		if !sleep(ctx, pollEvery) {
			return ctx.Err()
		}
	}
	if slices.ContainsFunc(v.holders(e), func(s status) bool { return s.Disk != v[0].Disk }) {
		return nil
	}
	var failures []error
	for _, s := range v {
		if reason := s.Failed[e.Stamp]; reason != "" {
			failures = append(failures, fmt.Errorf("%s has failed: %s", s.Machine, reason))
		}
	}
	return errors.Join(failures[:min(1, len(failures))]...)
}

// Wanted selects the newest entry with a name and a step.
type Wanted struct {
	Name     string  `json:"name"`
	Step     int64   `json:"step"`
	OrLater  bool    `json:"or_later"`
	Patience float64 `json:"patience"` // the seconds for which a disk that has the entry may be absent
}

// Fetch returns the path of an entry on this disk, or "" if no disk has it. If path is not empty, it puts the entry there.
func (m *Mirror) Fetch(ctx context.Context, w Wanted, path string) (string, error) {
	m.refresh()
	deadline := time.Now().Add(time.Duration(w.Patience * float64(time.Second)))
	for {
		known := m.view().entries()
		i := slices.IndexFunc(known, func(e Entry) bool { return e.Name == w.Name && (e.Step == w.Step || w.OrLater && e.Step > w.Step) })
		if i >= 0 {
			return m.fetch(ctx, known[i], path)
		}
		if !time.Now().Before(deadline) || !sleep(ctx, pollEvery) {
			return "", ctx.Err()
		}
	}
}

func (m *Mirror) fetch(ctx context.Context, e Entry, path string) (string, error) {
	if err := m.copyHere(ctx, e); err != nil {
		return "", err
	}
	held, ok := m.disk.read(nameOf(e.Stamp, "json"))
	if !ok {
		return "", errGone
	}
	if path == "" || path == held.Path {
		return m.disk.join(held.Path), nil
	}
	if err := m.disk.place(held, path); err != nil {
		return "", err
	}
	m.disk.prune(m.isLive)
	return path, nil
}

// Tell replaces this script's note for the others. nil withdraws it.
func (m *Mirror) Tell(note json.RawMessage) {
	m.mu.Lock()
	m.own.Note = note
	m.mu.Unlock()
	m.refresh()
}

// Note is the note of another live script.
type Note struct {
	Note       json.RawMessage `json:"note"`
	SharesDisk bool            `json:"shares_disk"`
}

// Notes returns the notes of the others.
func (m *Mirror) Notes() (notes []Note) {
	v := m.view()
	for _, s := range v[1:] {
		if s.Note != nil {
			notes = append(notes, Note{s.Note, s.Disk == v[0].Disk})
		}
	}
	return notes
}
