package federated

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"tributary/comm/wire"
)

// states stores the model-sized vector that each client keeps from round to round. The vectors are in a sparse file,
// and only those of one round's clients are in memory. The file has two slots per client, so that a new vector never
// overwrites the vector from the run's latest save, which a resumed run needs. A client's vector is replaced only when
// its update has been aggregated. Until then, a run that keeps no updates in memory stages the new vector in a scratch
// file: the client's spare slot may hold its newest vector.
type states struct {
	f      *os.File
	staged *scratchFile // the new vectors of the open round, by place
	n      int          // the number of values in a vector
	at     []byte       // by client, the slot with its newest vector: 1 or 2, or 0 if its state is all zeros
	saved  []byte       // a copy of the field at, taken when the run was last saved
}

// StatesFile holds the clients' states. It is in the folder of a run that can resume.
const StatesFile = "clients.state"

// copyBytes is how much of a vector is read at a time.
const copyBytes = 256 << 10

// newStates opens the file of client states in dir or, if dir is empty, a private temporary file.
func newStates(dir string, clients, n int) (*states, error) {
	s := &states{n: n, at: make([]byte, clients), saved: make([]byte, clients)}
	var err error
	if s.staged, err = newScratchFile(dir); err != nil {
		return nil, fmt.Errorf("create the file for the clients' new states: %w", err)
	}
	if dir != "" {
		s.f, err = os.OpenFile(filepath.Join(dir, StatesFile), os.O_RDWR|os.O_CREATE, 0o644)
	} else if s.f, err = os.CreateTemp("", "tributary-clients-*"); err == nil {
		err = os.Remove(s.f.Name()) // The file exists as long as it is open.
	}
	if err != nil {
		return nil, fmt.Errorf("create the file for the clients' states: %w", errors.Join(err, s.staged.close()))
	}
	return s, nil
}

func (s *states) close() error {
	if s == nil {
		return nil
	}
	return errors.Join(s.f.Close(), s.staged.close())
}

// load fills x with a client's vector. It may be called concurrently with itself, but not with store.
func (s *states) load(client int, x []float32) error {
	if s.at[client] == 0 {
		clear(x)
		return nil
	}
	room := make([]byte, min(4*s.n, copyBytes))
	for lo := 0; lo < s.n; lo += len(room) / 4 {
		b := room[:min(len(room), 4*(s.n-lo))]
		n, err := s.f.ReadAt(b, s.offset(client, s.at[client])+4*int64(lo))
		if err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("the state of client %d: %w", client, err)
		}
		clear(b[n:])
		wire.CopyFloat32s(x[lo:lo+len(b)/4], b)
	}
	return nil
}

// stage writes the new vector of the client at a place of the open round. It may be called concurrently.
func (s *states) stage(place int, x []float32) error {
	if _, err := s.staged.WriteAt(wire.Bytes32(x), int64(place)*4*int64(s.n)); err != nil {
		return fmt.Errorf("write a client's new state: %w", err)
	}
	return nil
}

// storeStaged replaces a client's vector with the one that was staged for its place.
func (s *states) storeStaged(client, place int) error {
	size := 4 * int64(s.n)
	return s.replace(client, func(slot io.Writer) error {
		_, err := io.CopyBuffer(slot, io.NewSectionReader(s.staged, int64(place)*size, size), make([]byte, min(size, copyBytes)))
		return err
	})
}

// store replaces a client's vector with x.
func (s *states) store(client int, x []float32) error {
	return s.replace(client, func(slot io.Writer) error {
		_, err := slot.Write(wire.Bytes32(x))
		return err
	})
}

// replace lets write fill the client's slot that the latest save does not need, and makes it the newest.
func (s *states) replace(client int, write func(slot io.Writer) error) error {
	which := byte(1)
	if s.saved[client] == 1 {
		which = 2
	}
	if err := write(io.NewOffsetWriter(s.f, s.offset(client, which))); err != nil {
		return fmt.Errorf("the state of client %d: %w", client, err)
	}
	s.at[client] = which
	return nil
}

func (s *states) offset(client int, which byte) int64 {
	return (2*int64(client) + int64(which) - 1) * 4 * int64(s.n)
}

// scratchFile is a temporary file. Where the system allows it, the file has no name, so a killed run leaves nothing.
type scratchFile struct {
	*os.File
	named bool
}

// newScratchFile creates a file in dir or, if dir is empty, in the system's folder for temporary files.
func newScratchFile(dir string) (*scratchFile, error) {
	f, err := os.CreateTemp(dir, "tributary-scratch-*")
	if err != nil {
		return nil, err
	}
	return &scratchFile{File: f, named: os.Remove(f.Name()) != nil}, nil
}

func (f *scratchFile) close() error {
	err := f.Close()
	if f.named {
		err = errors.Join(err, os.Remove(f.Name()))
	}
	return err
}
