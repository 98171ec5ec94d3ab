package shm

import (
	"errors"
	"unsafe"

	"golang.org/x/sys/unix"
)

func create(size int, locked bool) (*File, error) {
	fd, err := unix.MemfdCreate("tributary", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err != nil {
		return nil, err
	}
	f := &File{fd: fd}
	seals := unix.F_SEAL_SHRINK | unix.F_SEAL_GROW
	if locked {
		seals |= unix.F_SEAL_FUTURE_WRITE | unix.F_SEAL_SEAL
	}
	if err = unix.Ftruncate(fd, int64(size)); err == nil {
		f.Bytes, err = mapFile(fd, size, unix.PROT_READ|unix.PROT_WRITE)
	}
	if err == nil { // after the mapping, which may write
		_, err = unix.FcntlInt(uintptr(fd), unix.F_ADD_SEALS, seals)
	}
	if err != nil {
		free(f)
		return nil, err
	}
	return f, nil
}

func open(fd int) (*File, error) {
	f := &File{fd: fd}
	var st unix.Stat_t
	seals, err := unix.FcntlInt(uintptr(fd), unix.F_GET_SEALS, 0)
	if err == nil {
		err = unix.Fstat(fd, &st)
	}
	if err == nil && (seals&unix.F_SEAL_SHRINK == 0 || st.Size <= 0 || st.Size%Page != 0) {
		err = errors.New("it could be taken away, or is no whole number of pages")
	}
	if err == nil {
		f.Bytes, err = mapFile(fd, int(st.Size), unix.PROT_READ)
	}
	if err != nil {
		free(f)
		return nil, err
	}
	return f, nil
}

// cover maps n bytes of f in place of what lies at addr.
func cover(addr unsafe.Pointer, f *File, at, n int, write bool) error {
	prot := unix.PROT_READ
	if write {
		prot |= unix.PROT_WRITE
	}
	_, err := unix.MmapPtr(f.fd, int64(at), addr, uintptr(n), prot, unix.MAP_SHARED|unix.MAP_FIXED)
	return err
}
