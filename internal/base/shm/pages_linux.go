package shm

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// preferHugePages asks the system to back the private memory b with huge pages.
func preferHugePages(b []byte) {
	_ = unix.Madvise(b, unix.MADV_HUGEPAGE) // if it fails, the pages are small
}

// populate has the system allocate the pages of b without changing their contents.
func populate(b []byte) {
	_ = unix.Madvise(b, unix.MADV_POPULATE_WRITE) // if it fails, the first write allocates each page
}

// collapse turns b, an aligned part of a shared file, into one huge page with the same contents, and reports whether it
// could. Most systems give shared memory huge pages only on this request.
func collapse(b []byte) bool {
	populate(b[:1]) // the system refuses a range without any page
	for range 3 {   // another thread may be faulting on one of the pages
		if err := unix.Madvise(b, unix.MADV_COLLAPSE); err != unix.EAGAIN {
			return err == nil
		}
	}
	return false
}

// mapFile maps size bytes of a file. The address of a large file is a multiple of a huge page, so that the system can
// map such pages as a whole.
func mapFile(fd, size, prot int) ([]byte, error) {
	var at unsafe.Pointer
	flags := unix.MAP_SHARED
	if size >= hugePage {
		room, err := unix.MmapPtr(-1, 0, nil, uintptr(size+hugePage), unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANON)
		if err != nil {
			return nil, err
		}
		before := -uintptr(room) % hugePage
		at, flags = unsafe.Add(room, before), flags|unix.MAP_FIXED
		_ = unix.MunmapPtr(room, before) // it fails only if the length is 0
		_ = unix.MunmapPtr(unsafe.Add(at, size), hugePage-before)
	}
	p, err := unix.MmapPtr(fd, 0, at, uintptr(size), prot, flags)
	if err != nil {
		if at != nil {
			_ = unix.MunmapPtr(at, uintptr(size)) // at worst, unused addresses stay reserved
		}
		return nil, err
	}
	return unsafe.Slice((*byte)(p), size), nil
}

func unmapFile(b []byte) error { return unix.MunmapPtr(unsafe.Pointer(&b[0]), uintptr(len(b))) }
