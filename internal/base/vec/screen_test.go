package vec

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"testing"
)

// finiteBytes are n bytes without an exponent of ones, not aligned.
func finiteBytes(n int) []byte {
	b, s := make([]byte, n+1)[1:], uint32(1)
	for i := range b {
		s = s*1664525 + 1013904223
		b[i] = byte(s>>24) & 0xbf
	}
	return b
}

// The checksum is the standard library's, in one piece and in two.
func TestScreenChecksum(t *testing.T) {
	x := finiteBytes(300_000)
	for _, p := range paths(t) {
		force(t, p)
		for n := 0; n <= len(x); n += 1 + n/4096*97 {
			want := crc32.Checksum(x[:n], castagnoli)
			for _, half := range []bool{false, true} {
				for _, cut := range []int{0, n / 3 &^ 3} {
					crc, ok := Screen(0, x[:cut], half)
					crc, also := Screen(crc, x[cut:n], half)
					if crc != want || !ok || !also {
						t.Fatalf("%v, %d bytes, cut at %d, half %v: %08x, %v and %v; want %08x, finite", p, n, cut, half, crc, ok, also, want)
					}
				}
			}
		}
	}
}

// A number that is not finite is found wherever it lies: in each part of what is looked at
// side by side, and in all that is left of it.
func TestScreenFindsNonFinite(t *testing.T) {
	x := finiteBytes(5*13056 + 4*8192 + 4*512 + 300)
	bad := []uint32{math.Float32bits(float32(math.Inf(1))), math.Float32bits(float32(math.Inf(-1))), 0x7f800001, 0xffffffff}
	for _, p := range paths(t) {
		force(t, p)
		for i := 0; i+4 <= len(x); i += 4 {
			old := [4]byte(x[i:])
			binary.LittleEndian.PutUint32(x[i:], bad[i/4%len(bad)])
			if crc, ok := Screen(0, x, false); ok || i%64 == 0 && crc != crc32.Checksum(x, castagnoli) {
				t.Fatalf("%v: %x at byte %d is taken as finite, or the checksum is wrong", p, bad[i/4%len(bad)], i)
			}
			copy(x[i:], old[:])
		}
		for i := 0; i+2 <= len(x); i += 2 {
			old := [2]byte(x[i:])
			binary.LittleEndian.PutUint16(x[i:], uint16(bad[i/2%len(bad)]>>16)|0x7f80)
			if _, ok := Screen(0, x, true); ok {
				t.Fatalf("%v: a bfloat16 at byte %d that is not finite is taken as finite", p, i)
			}
			copy(x[i:], old[:])
		}
	}
}

// Speed of one look for both, beside the checksum alone: in the nearest caches, and outside.
func BenchmarkScreen(b *testing.B) {
	for _, size := range []int{1 << 20, 256 << 20} {
		data := finiteBytes(size)
		run := func(b *testing.B, f func()) {
			b.SetBytes(int64(len(data)))
			for b.Loop() {
				f()
			}
		}
		b.Run(map[bool]string{true: "1 MiB", false: "256 MiB"}[size == 1<<20], func(b *testing.B) {
			b.Run("checksum alone", func(b *testing.B) { run(b, func() { crc32.Checksum(data, castagnoli) }) })
			for _, p := range paths(b) {
				b.Run(p.String(), func(b *testing.B) { force(b, p); run(b, func() { Screen(0, data, false) }) })
			}
		})
	}
}
