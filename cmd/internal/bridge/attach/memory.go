package attach

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"unsafe"

	"tributary/comm/wire"
	"tributary/internal/base/packed"
	"tributary/internal/client"
)

// Memory is the memory that this process shares with its parent, in numbered regions. Any goroutine may use region 0,
// and only the handlers of requests map further regions.
type Memory struct {
	File *os.File // region 0, which the parent has created

	conn       *Conn
	regions    map[*byte]region // the vectors that the parent has mapped, by the address of their first value
	lastRegion int              // the highest region ID assigned so far
}

// mapping tells the parent to map a part of a file, whose descriptor is sent with the line. A region is a range of the
// parent's address space. Its first mapping creates the whole region, and later mappings replace parts of it.
type mapping struct {
	Region int `json:"region"`
	At     int `json:"at"`
	From   int `json:"from"`
	Len    int `json:"len"`
	// Packed says that the region holds a packed vector.
	Packed bool `json:"packed,omitempty"`
}

// region is memory that the parent has mapped.
type region struct {
	id     int    // identifies the region to the parent; IDs are never reused
	change uint64 // identifies the mappings that the parent has, to avoid resending them; see [client.Worker.Parts]
}

var errMemory = errors.New("attached processes are not supported on this system; Linux and macOS are")

// MapParams tells the parent to map parameters that w has pulled, and returns their region.
func (m *Memory) MapParams(w *client.Worker, params packed.Vector) (int, error) {
	memory := params.Bytes()
	known := m.regions[&memory[0]]
	parts, change := w.Parts(wire.ViewFloat32s(memory), known.change)
	if change == 0 {
		return 0, errMemory
	}
	if len(parts) > 0 {
		known = region{cmp.Or(known.id, m.lastRegion+1), change}
		m.lastRegion = max(m.lastRegion, known.id)
	}
	for _, p := range parts {
		if err := m.sendMapping(mapping{known.id, p.At, p.From, p.Len, params.IsPacked()}, p.FD); err != nil {
			return 0, err
		}
	}
	m.regions[&memory[0]] = known
	return known.id, nil
}

// MapBuffer has the parent map a buffer for a gradient or another vector once, and returns its region.
func (m *Memory) MapBuffer(b client.MappedVector) (int, error) {
	if b.FD < 0 {
		return 0, errMemory
	}
	memory := b.Bytes()
	if _, ok := m.regions[&memory[0]]; !ok {
		id, err := m.mapNew(b.FD, mapping{Len: len(memory), Packed: b.IsPacked()})
		if err != nil {
			return 0, err
		}
		m.regions[&memory[0]] = region{id: id}
	}
	return m.regions[&memory[0]].id, nil
}

// Forget drops a buffer that is being freed. It returns the region for the parent to unmap, if the parent has mapped it.
func (m *Memory) Forget(b client.Buffer) (id int, mapped bool) {
	r, mapped := m.regions[&Raw(b.Data)[0]]
	delete(m.regions, &Raw(b.Data)[0])
	return r.id, mapped
}

// mapNew has the parent map the first bytes of a file as a new region.
func (m *Memory) mapNew(fd int, whole mapping) (int, error) {
	m.lastRegion++
	whole.Region = m.lastRegion
	return whole.Region, m.sendMapping(whole, fd)
}

// sendMapping sends part to the parent, and passes the file descriptor fd with it over the Unix socket.
func (m *Memory) sendMapping(part mapping, fd int) error {
	return m.conn.sendFile(header{Map: &part}, fd)
}

// Read fills b from a byte offset of region 0.
func (m *Memory) Read(b []byte, at int64) error {
	_, err := m.File.ReadAt(b, at)
	return memoryError(err)
}

// Write copies b to a byte offset of region 0.
func (m *Memory) Write(b []byte, at int64) error {
	_, err := m.File.WriteAt(b, at)
	return memoryError(err)
}

// Size returns the length of region 0 in bytes.
func (m *Memory) Size() (int64, error) {
	info, err := m.File.Stat()
	if err != nil {
		return 0, memoryError(err)
	}
	return info.Size(), nil
}

// Clear releases the pages of region 0, which keeps its size.
func (m *Memory) Clear() error {
	size, err := m.Size()
	if err != nil {
		return err
	}
	return memoryError(errors.Join(m.File.Truncate(0), m.File.Truncate(size)))
}

// Map gives region 0 a size in bytes, and maps all of it into this process until [Unmap] is called.
func (m *Memory) Map(size int) ([]byte, error) {
	b, err := growAndMap(m.File, size)
	return b, memoryError(err)
}

func memoryError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("memory shared with the parent: %w", err)
}

// Raw returns the bytes of x without copying them.
func Raw(x []float32) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(x))), 4*len(x))
}
