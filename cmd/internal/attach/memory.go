package attach

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"unsafe"

	"tributary/client"
	"tributary/internal/shm"
	"tributary/optim"
)

// mapping tells the parent to map a part of a file, whose descriptor is sent with the line. A region is a range of the
// parent's address space. Its first mapping creates the whole region, and later mappings replace parts of it.
type mapping struct {
	Region int `json:"region"`
	At     int `json:"at"`
	From   int `json:"from"`
	Len    int `json:"len"`
}

// region is memory that the parent has mapped.
type region struct {
	id     int    // identifies the region to the parent; IDs are never reused
	change uint64 // identifies the mappings that the parent has, to avoid resending them; see [client.Worker.Parts]
}

var errMemory = errors.New("attached processes are not supported on this system; Linux and macOS are")

// mapParams tells the parent to map the parameters of the current work, and returns their region.
func (s *server) mapParams(params []float32) (int, error) {
	known := s.regions[&params[0]]
	parts, change := s.worker.Parts(params, known.change)
	if change == 0 {
		return 0, errMemory
	}
	if len(parts) > 0 {
		known = region{cmp.Or(known.id, s.lastRegion+1), change}
		s.lastRegion = max(s.lastRegion, known.id)
	}
	for _, p := range parts {
		if err := s.sendMapping(mapping{known.id, p.At, p.From, p.Len}, p.FD); err != nil {
			return 0, err
		}
	}
	s.regions[&params[0]] = known
	return known.id, nil
}

// bufferFor returns the buffer and region for a rank's gradient or other vector (role), and has the parent map it once.
func (s *server) bufferFor(rank int, role optim.Role) ([]float32, int, error) {
	b := s.steps.Buffer(rank, role)
	if b.FD < 0 {
		return b.Data, 0, errMemory
	}
	if _, ok := s.regions[&b.Data[0]]; !ok {
		s.lastRegion++
		if err := s.sendMapping(mapping{Region: s.lastRegion, Len: 4 * len(b.Data)}, b.FD); err != nil {
			return b.Data, 0, err
		}
		s.regions[&b.Data[0]] = region{id: s.lastRegion}
	}
	return b.Data, s.regions[&b.Data[0]].id, nil
}

// freeBuffers frees the gradient buffers that the worker no longer uses, and returns the regions for the parent to
// unmap.
func (s *server) freeBuffers() (regions []int) {
	s.steps.FreeBuffers(func(b client.Buffer) {
		if r, mapped := s.regions[&b.Data[0]]; mapped {
			regions = append(regions, r.id)
			delete(s.regions, &b.Data[0])
		}
	})
	return regions
}

// sendMapping sends m to the parent, and passes the file descriptor fd with it over the Unix socket.
func (s *server) sendMapping(m mapping, fd int) error { return s.sendFile(reply{Map: &m}, fd) }

// sendFile sends a line with a file descriptor.
func (s *server) sendFile(r reply, fd int) error {
	to, ok := s.Socket.(*net.UnixConn)
	if !ok {
		return errMemory
	}
	line, err := json.Marshal(r)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return shm.Send(to, append(line, '\n'), fd)
}

// share makes x readable for the parent, and returns its region. The parameters of the current work are mapped without
// a copy. Any other vector is copied to region 0, the file Options.Memory.
func (s *server) share(x []float32) (int, error) {
	if unsafe.SliceData(x) == unsafe.SliceData(s.now.Params) {
		return s.mapParams(x)
	}
	if _, err := s.Memory.WriteAt(raw(x), 0); err != nil {
		return 0, fmt.Errorf("memory shared with the parent: %w", err)
	}
	return 0, nil
}

// freeValues releases the pages of shared memory that held the initial parameters. The file keeps its size.
func (s *server) freeValues() error {
	info, err := s.Memory.Stat()
	if err == nil {
		err = errors.Join(s.Memory.Truncate(0), s.Memory.Truncate(info.Size()))
	}
	if err != nil {
		return fmt.Errorf("memory shared with the parent: %w", err)
	}
	return nil
}

// raw returns the bytes of x without copying them.
func raw(x []float32) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(x))), 4*len(x))
}
