package federated

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"tributary/comm/wire"
)

// states keeps what clients carry from round to round, a vector as long as the model
// each, in a sparse file: memory holds those of a cohort only. A client has room for two:
// its newest one, and the one of when the run last saved itself, from which it may have
// to go on. A client's vector is replaced once its round counts, and not before.
type states struct {
	f     *os.File
	n     int    // numbers in a vector
	at    []byte // by client: which of its two is the newest, 1 or 2; 0: zeros
	saved []byte // the same, when the run last saved itself
}

// statesFile is in the folder of a run until it has finished.
const statesFile = "clients.state"

// newStates opens the file of client states in dir or, if dir is empty, a private temporary file.
func newStates(dir string, clients, n int) (*states, error) {
	s := &states{n: n, at: make([]byte, clients), saved: make([]byte, clients)}
	var err error
	if dir != "" {
		s.f, err = os.OpenFile(filepath.Join(dir, statesFile), os.O_RDWR|os.O_CREATE, 0o644)
	} else if s.f, err = os.CreateTemp("", "tributary-clients-*"); err == nil {
		err = os.Remove(s.f.Name()) // it lives as long as it is open
	}
	if err != nil {
		return nil, fmt.Errorf("a file for the state of clients: %w", err)
	}
	return s, nil
}

func (s *states) close() error {
	if s == nil {
		return nil
	}
	return s.f.Close()
}

// load fills x with a client's vector. It is safe for concurrent use, but not beside
// store.
func (s *states) load(client int, x []float32) error {
	if s.at[client] == 0 {
		clear(x)
		return nil
	}
	b := make([]byte, 4*s.n)
	if _, err := s.f.ReadAt(b, s.offset(client, s.at[client])); err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("the state of client %d: %w", client, err)
	}
	wire.CopyFloat32s(x, b)
	return nil
}

func (s *states) store(client int, x []float32) error {
	which := byte(1)
	if s.saved[client] == 1 {
		which = 2
	}
	if _, err := s.f.WriteAt(wire.Bytes32(x), s.offset(client, which)); err != nil {
		return fmt.Errorf("the state of client %d: %w", client, err)
	}
	s.at[client] = which
	return nil
}

func (s *states) offset(client int, which byte) int64 {
	return (2*int64(client) + int64(which) - 1) * 4 * int64(s.n)
}
