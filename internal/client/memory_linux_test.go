package client

import (
	"slices"
	"syscall"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/base/shm"
)

// readMapped returns what another process sees if it maps the parts over each other.
func readMapped(t *testing.T, parts ...Part) []float32 {
	t.Helper()
	seen := make([]float32, parts[0].Len/4)
	for _, p := range parts {
		if _, err := syscall.Pread(p.FD, wire.Bytes32(seen)[p.At:][:p.Len], int64(p.From)); err != nil {
			t.Fatal(err)
		}
	}
	return seen
}

func TestPartsShowTheParametersToAnotherProcess(t *testing.T) {
	const chunk = 1 << 16
	var w Worker
	defer w.memory.close()
	server := w.memory.buffer(2 * chunk)
	for i := range server.Data {
		server.Data[i] = float32(i)
	}
	fd, err := syscall.Dup(server.FD)
	if err != nil {
		t.Fatal(err)
	}
	received, err := shm.Open(fd)
	if err != nil {
		t.Fatal(err)
	}
	defer received.Close()
	near := received.Float32s(2 * chunk)
	remote := slices.Repeat([]float32{-1}, chunk)
	params := w.memory.version(3 * chunk)
	for i, values := range [][]float32{remote, near[:chunk], near[chunk:]} {
		if mapped := w.memory.place(params[i*chunk:][:chunk], wire.Bytes32(values)); mapped != (i > 0) {
			t.Errorf("chunk %d is mapped: %v", i, mapped)
		}
	}
	want := slices.Concat(remote, server.Data)
	parts, change := w.Parts(params, 0)
	if len(parts) != 2 || !slices.Equal(params, want) || !slices.Equal(readMapped(t, parts...), want) {
		t.Errorf("the parts %v do not show the parameters, with the adjacent chunks as one", parts)
	}
	if parts, same := w.Parts(params, change); parts != nil || same != change {
		t.Errorf("unchanged mappings are listed again: %v", parts)
	}
	if parts, _ := w.Parts(want, 0); parts != nil {
		t.Errorf("memory on the heap has the parts %v", parts)
	}
}

func TestDroppedBufferStaysWhileAnotherProcessMapsIt(t *testing.T) {
	for mapped, open := range map[bool]int{false: 1, true: 2} {
		m := memory{mapped: mapped}
		kept := m.buffer(8)
		m.drop(m.buffer(8))
		if len(m.files) != open || m.files[0].FD() != kept.FD || m.mayFree.Load() != mapped {
			t.Errorf("mapped %v: %d files are open, want %d", mapped, len(m.files), open)
		}
		m.close()
	}
}
