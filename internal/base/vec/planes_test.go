package vec

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
)

func wordsOf(b []byte, size int) (words []uint64) {
	for w := range slices.Chunk(b, size) {
		words = append(words, le.Uint64(append(bytes.Clone(w), make([]byte, 8)...)))
	}
	return words
}

// Each function is compared with its definition for single words, and must leave the bytes after its result alone.
func TestPlanesFollowTheirDefinitions(t *testing.T) {
	for _, p := range []Path{Portable, best()} {
		force(t, p)
		r := rand.New(rand.NewPCG(1, 2))
		for range 400 {
			n, size, limit := 16*r.IntN(40), 2<<r.IntN(2), byte(r.Int())
			x, base := make([]byte, n), make([]byte, n)
			for i := range x {
				x[i], base[i] = byte(r.Int()*r.IntN(2)), byte(r.Int())
			}
			result := func(n int, fill func(dst []byte)) []byte {
				b := make([]byte, n+64)
				if fill(b[:n:n]); slices.Max(b[n:]) != 0 {
					t.Fatalf("%v: a write beyond %d bytes", p, n)
				}
				return b[:n]
			}
			check := func(name string, got []byte, size int, want []uint64) {
				if !slices.Equal(wordsOf(got, size), want) {
					t.Fatalf("%v: %s of %d bytes in words of %d is wrong", p, name, n, size)
				}
			}
			xs, bases, width := wordsOf(x, size), wordsOf(base, size), 8*size
			k, all := 1+r.IntN(width-1), uint64(1)<<width-1
			var rotated, differences, lows, highs []uint64
			for i, v := range xs {
				d := int64((v-bases[i])<<(64-width)) >> (64 - width)
				rotated, differences = append(rotated, (v<<k|v>>(width-k))&all), append(differences, uint64(max(2*d, -2*d-1)))
				per := 16 / size
				v = xs[i/per*per+i%per/2+i%2*per/2]
				lows, highs = append(lows, v&(all>>(width/2))), append(highs, v>>(width/2))
			}
			check("RotateWords", result(n, func(dst []byte) { RotateWords(dst, x, size, k) }), size, rotated)
			z := result(n, func(dst []byte) { DifferWords(dst, x, base, size) })
			check("DifferWords", z, size, differences)
			check("UndifferWords", result(n, func(dst []byte) { UndifferWords(dst, z, base, size) }), size, xs)
			var even []byte
			odd := result(n/2, func(odd []byte) { even = result(n/2, func(even []byte) { Unzip(even, odd, x, size) }) })
			check("Unzip", slices.Concat(even, odd), size/2, slices.Concat(lows, highs))
			check("Zip", result(n, func(dst []byte) { Zip(dst, even, odd, size) }), size, xs)

			var small, large []uint64
			for i, v := range wordsOf(x, 2) {
				if base[2*i+1]<<1|base[2*i]>>7 < limit {
					small = append(small, v)
				} else {
					large = slices.Insert(large, 0, v)
				}
			}
			var smalls, marked int
			sorted := result(n, func(dst []byte) { smalls = PartitionHalves(dst, x, base, limit) })
			check("PartitionHalves", sorted, 2, slices.Concat(small, large))
			check("UnpartitionHalves", result(n, func(dst []byte) { UnpartitionHalves(dst, sorted, base, limit) }), size, xs)
			bitmap := make([]uint64, n/8)
			for i, b := range x {
				bitmap[i/8] |= uint64(min(b, 1)) << (i % 8)
			}
			check("MarkNonzero", result(n/8, func(dst []byte) { marked = MarkNonzero(dst, x) }), 1, bitmap)
			if smalls != len(small) || marked != n-bytes.Count(x, []byte{0}) {
				t.Fatalf("%v: %d small words and %d marks in %d bytes", p, smalls, marked, n)
			}
		}
	}
}
