//go:build !unix

package shm

import (
	"errors"
	"net"
	"unsafe"
)

// This system has no memory that can be handed over: tensors are copied.

func create(int, bool) (*File, error) { return nil, errors.ErrUnsupported }

func open(int) (*File, error) { return nil, errors.ErrUnsupported }

func free(*File) {}

func cover(unsafe.Pointer, *File, int, int, bool) error { return errors.ErrUnsupported }

// Send is not possible on this system.
func Send(*net.UnixConn, []byte, int) error { return errors.ErrUnsupported }
