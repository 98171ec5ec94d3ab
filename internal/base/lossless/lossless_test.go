package lossless

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
)

// tensor returns the bytes of values of the given width. Half is truncated bfloat16.
func tensor(x []float32, w Width) (b []byte) {
	for _, v := range x {
		b = append(b, le.AppendUint32(nil, math.Float32bits(v))[Single-w:]...)
	}
	return b
}

// weights returns normal values, and the same after a step of the given size.
func weights(n int, step float64, w Width) (before, after []byte) {
	r, x, y := rand.New(rand.NewPCG(1, 2)), make([]float32, n), make([]float32, n)
	for i := range x {
		x[i] = float32(0.02 * r.NormFloat64())
		y[i] = x[i] + float32(step*r.NormFloat64())
	}
	return tensor(x, w), tensor(y, w)
}

func TestAnyBytesReturnUnchanged(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		w, n := Half<<r.IntN(2), r.IntN(1<<r.IntN(20))
		x, base, share, most := make([]byte, n), make([]byte, n), r.Float64()*r.Float64(), 1<<r.IntN(9)
		for i := range x {
			base[i] = byte(r.IntN(most))
			if x[i] = base[i]; r.Float64() < share {
				x[i] = byte(r.Int())
			}
		}
		got := bytes.Clone(base)
		held := got // The base is decoded in place.
		if r.IntN(2) == 0 {
			base, held = nil, nil
		}
		code, _ := Append([]byte("head"), x, base, w)
		code, kept := bytes.CutPrefix(code, []byte("head"))
		if err := Decode(got, held, code, w); err != nil || !kept || !bytes.Equal(got, x) || len(code) > MaxLen(n, w) {
			t.Fatalf("%d bytes of width %d in a code of %d: %v", n, w, len(code), err)
		}
	}
}

// The sample of a plane sees only zeros here, although nearly all of its bytes are random.
func TestMisleadingSampleStaysWithinMaxLen(t *testing.T) {
	c, plane := new(planeCoder), make([]byte, blockValues)
	rand.NewChaCha8([32]byte{}).Read(plane)
	for i := 0; i < len(plane); i += 61 {
		plane[i] = 0
	}
	if n := len(c.appendPlane(nil, plane, exponents)); n > len(plane)+4 {
		t.Errorf("a plane of %d bytes takes %d", len(plane), n)
	}
}

func TestSavings(t *testing.T) {
	const n = 1 << 18
	for _, c := range []struct {
		w         Width
		step      float64
		alone, on float64 // bits of a value
	}{{Half, 1e-4, 10.7, 3.45}, {Half, 1e-6, 10.7, 0.4}, {Single, 1e-4, 26.7, 19.9}} {
		before, after := weights(n, c.step, c.w)
		alone, _ := Append(nil, after, nil, c.w)
		on, _ := Append(nil, after, before, c.w)
		if a, b := 8*float64(len(alone))/n, 8*float64(len(on))/n; a > c.alone || b > c.on || !Resembles(after, before, c.w) {
			t.Errorf("%+v: %.2f bits alone, and %.2f on the base", c, a, b)
		}
		if _, other := weights(n, 1, c.w); Resembles(other, before, c.w) {
			t.Errorf("%+v: unrelated values resemble the base", c)
		}
	}
}

// rows returns normal values in rows of 256 whose scales differ, with a row of zeros among them.
func rows(n int, w Width) []byte {
	r, x, scale := rand.New(rand.NewPCG(5, 6)), make([]float32, n), 0.0
	for i := range x {
		if i%256 == 0 {
			scale = math.Ldexp(float64(min(i/256%100, 1)), -r.IntN(12))
		}
		x[i] = float32(scale * r.NormFloat64())
	}
	return tensor(x, w)
}

func TestScalesOfRowsCostLittle(t *testing.T) {
	for _, w := range []Width{Half, Single} {
		const n = 1<<18 + 100
		x, got := rows(n, w), make([]byte, n*int(w))
		code, _ := Append(nil, x, nil, w)
		if saved := 8 * float64(len(x)-len(code)) / n; Decode(got, nil, code, w) != nil || !bytes.Equal(got, x) || saved < 5.1 {
			t.Errorf("width %d: %.2f bits of a value are saved, and they return unchanged: %v", w, saved, bytes.Equal(got, x))
		}
	}
}

// Both ends must agree on the format, so a change needs a new wire.Version.
func TestFormat(t *testing.T) {
	x, base := make([]byte, 43), make([]byte, 43)
	for i := range x {
		x[i], base[i] = byte(i*i), byte(i*i-i%7/6)
	}
	var all []byte
	for _, w := range []Width{Half, Single} {
		all, _ = Append(all, x, nil, w)
		all, _ = Append(all, x, base, w)
		all, _ = Append(all, rows(2000, w)[256*w:], nil, w)
		before, after := weights(2000, 1e-4, w)
		all, _ = Append(all, after, before, w)
	}
	if got := fmt.Sprintf("%.8x", sha256.Sum256(all)); got != "0af73c2f0c0a2140" {
		t.Errorf("the codes have the digest %s", got)
	}
}

func TestDamageIsNoticed(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	before, after := weights(blockValues+1003, 1e-5, Half)
	code, _ := Append(nil, after, before, Half)
	got := make([]byte, len(after))
	for range 500 {
		bad := bytes.Clone(code)
		bad[r.IntN(min(len(bad), 1<<r.IntN(16)))] ^= 1 << r.IntN(8)
		if Decode(got, before, bad, Half) == nil && !bytes.Equal(got, after) {
			t.Fatal("a damaged code gives other values")
		}
	}
	other := bytes.Clone(before)
	other[999] ^= 1
	for name, err := range map[string]error{
		"another base":    Decode(got, other, code, Half),
		"no base":         Decode(got, nil, code, Half),
		"a short base":    Decode(got, before[2:], code, Half),
		"a short code":    Decode(got, before, code[:len(code)-1], Half),
		"a long code":     Decode(got, before, append(bytes.Clone(code), 0), Half),
		"a short payload": Decode(got[16:], before[16:], code, Half),
	} {
		if !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzDecode(f *testing.F) {
	for _, w := range []Width{Half, Single} {
		before, after := weights(1001, 1e-6, w)
		for _, base := range [][]byte{nil, before} {
			code, _ := Append(nil, after, base, w)
			f.Add(code, uint32(len(after)), w == Half, base != nil)
		}
		code, _ := Append(nil, rows(1500, w)[256*w:], nil, w)
		f.Add(code, uint32((1500-256)*w), w == Half, false)
	}
	f.Fuzz(func(t *testing.T, code []byte, n uint32, half, onBase bool) {
		w, guarded := Single, make([]byte, n%(1<<18)+8)
		if half {
			w = Half
		}
		x := guarded[:len(guarded)-8]
		var base []byte
		if onBase {
			base = make([]byte, len(x))
		}
		if _ = Decode(x, base, code, w); le.Uint64(guarded[len(x):]) != 0 {
			t.Fatal("the decoder writes beyond the payload")
		}
		again, _ := Append(nil, code, nil, w)
		if got := make([]byte, len(code)); Decode(got, nil, again, w) != nil || !bytes.Equal(got, code) {
			t.Fatal("the bytes do not return unchanged")
		}
	})
}

func BenchmarkCode(b *testing.B) {
	for _, w := range []Width{Half, Single} {
		before, after := weights(1<<18, 1e-4, w)
		for name, base := range map[string][]byte{"alone": nil, "on a base": before} {
			code, _ := Append(nil, after, base, w)
			b.Run(fmt.Sprintf("encode %d bytes %s", w, name), func(b *testing.B) {
				b.SetBytes(int64(len(after)))
				for b.Loop() {
					code, _ = Append(code[:0], after, base, w)
				}
			})
			b.Run(fmt.Sprintf("decode %d bytes %s", w, name), func(b *testing.B) {
				b.SetBytes(int64(len(after)))
				for got := make([]byte, len(after)); b.Loop(); {
					if err := Decode(got, base, code, w); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
