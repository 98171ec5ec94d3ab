package vec

import "sync"

// These functions run the assembly of planes.go on the start of x, and return the number of its bytes that they took.

func wholeBytes(x []byte) int {
	if active == Portable {
		return 0
	}
	return len(x) &^ 63
}

func rotateFast(dst, x []byte, left, right, low uint64) (n int) {
	if n = wholeBytes(x); n > 0 {
		rotateAsm(&dst[0], &x[0], n, left, right, low)
	}
	return n
}

func differFast(dst, x, base []byte, size int, undo bool) (n int) {
	switch n = wholeBytes(x); {
	case n == 0:
	case size == 2 && undo:
		undifferHalf(&dst[0], &x[0], &base[0], n)
	case size == 2:
		differHalf(&dst[0], &x[0], &base[0], n)
	case undo:
		undifferSingle(&dst[0], &x[0], &base[0], n)
	default:
		differSingle(&dst[0], &x[0], &base[0], n)
	}
	return n
}

func zipFast(x, even, odd []byte, mask, shift uint64, joins bool) (n int) {
	if n = wholeBytes(x); n > 0 && joins {
		zipAsm(&x[0], &even[0], &odd[0], n, mask, shift)
	} else if n > 0 {
		unzipAsm(&x[0], &even[0], &odd[0], n, mask, shift)
	}
	return n
}

func markFast(bitmap, x []byte) (n, marked int) {
	if n = wholeBytes(x); n > 0 {
		marked = markAsm(&bitmap[0], &x[0], n)
	}
	return n, marked
}

func partitionFast(sorted, x, base []byte, limit byte, undo bool) (n, front int) {
	if n = wholeBytes(x); n > 0 && undo {
		front = unpartitionAsm(&sorted[0], &x[0], &base[0], n, len(x), uint64(limit)*lowBits(2, 1), shuffles())
	} else if n > 0 {
		front = partitionAsm(&sorted[0], &x[0], &base[0], n, len(x), uint64(limit)*lowBits(2, 1), shuffles())
	}
	return n, front
}

// shuffles has three operands of PSHUFB for each set of small words among eight. The first partitions them, and the
// others undo that for the small and the large ones.
var shuffles = sync.OnceValue(func() *[256][3][16]byte {
	const zero = 0x80
	all := new([256][3][16]byte)
	for small := range all {
		front, back := 0, 7
		for i := range 8 {
			at, side := back, 2
			if small>>i&1 != 0 {
				at, side, front = front, 1, front+1
			} else {
				back--
			}
			for b := range 2 {
				s := &all[small]
				s[0][2*at+b], s[side][2*i+b], s[3-side][2*i+b] = byte(2*i+b), byte(2*at+b), zero
			}
		}
	}
	return all
})
