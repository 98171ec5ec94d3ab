//go:build unix && !linux

package shm

import (
	"errors"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// create makes a file on disk that has lost its name already. It has no seals, so only
// processes that trust each other with their lives share it.
func create(size int, _ bool) (*File, error) {
	tmp, err := os.CreateTemp("", "tributary-")
	if err != nil {
		return nil, err
	}
	defer tmp.Close()
	if err := errors.Join(os.Remove(tmp.Name()), tmp.Truncate(int64(size))); err != nil {
		return nil, err
	}
	f := &File{}
	if f.fd, err = unix.Dup(int(tmp.Fd())); err != nil {
		return nil, err
	}
	unix.CloseOnExec(f.fd)
	if f.Bytes, err = unix.Mmap(f.fd, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED); err != nil {
		free(f)
		return nil, err
	}
	return f, nil
}

func preferHugePages([]byte) {}

func unmapFile(b []byte) error { return unix.Munmap(b) }

func open(int) (*File, error) { return nil, errors.ErrUnsupported }

func cover(unsafe.Pointer, *File, int, int, bool) error { return errors.ErrUnsupported }
