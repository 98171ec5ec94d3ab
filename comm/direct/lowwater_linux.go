package direct

import (
	"io"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// lowWater is the most bytes of a payload that must have arrived before its reader is woken.
const lowWater = 512 << 10

// patientReader reads from a TCP connection. While it waits for the rest of a payload, the system does not wake it for
// every packet: on a real network those wake-ups cost more than the copying, and interrupt the worker's computation.
type patientReader struct {
	raw  syscall.RawConn
	mark int // the socket's SO_RCVLOWAT
}

// readerOf returns the reader from which a link on nc fills its buffer of maxLine bytes. A longer read must ask only
// for bytes that the peer has announced.
func readerOf(nc net.Conn) socketReader {
	if tcp, ok := nc.(*net.TCPConn); ok {
		if raw, err := tcp.SyscallConn(); err == nil {
			return &patientReader{raw: raw, mark: 1}
		}
	}
	return eagerReader{nc}
}

func (r *patientReader) readSome(b []byte, sure int) (n int, err error) {
	waitErr := r.raw.Read(func(socket uintptr) bool {
		for err = unix.EINTR; err == unix.EINTR; {
			n, err = unix.Read(int(socket), b)
		}
		if err != unix.EAGAIN {
			return true
		}
		r.await(int(socket), sure)
		return false
	})
	switch {
	case waitErr != nil:
		return 0, waitErr
	case err != nil:
		return 0, os.NewSyscallError("read", err)
	case n == 0 && len(b) > 0:
		return 0, io.EOF
	}
	return n, nil
}

// await tells the system when to wake a read of n bytes.
func (r *patientReader) await(socket, n int) {
	mark := 1
	if n > maxLine {
		if room, err := unix.GetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_RCVBUF); err == nil {
			mark = min(n, lowWater, room/4) // before Linux 4.18, a mark beyond the buffer is never reached
		}
	}
	if mark != r.mark && unix.SetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_RCVLOWAT, mark) == nil {
		r.mark = mark
	}
}
