package main

import (
	. "github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

// hash is the upper half of a hash of x, see package vec.
func (l *loop) hash(x reg.VecVirtual) reg.VecVirtual {
	l.xor(l.shiftRight(x, 16), x)
	x = l.op(asm.VPMULLD, x, l.pat(hashFirst))
	l.xor(l.shiftRight(x, 15), x)
	return l.shiftRight(l.op(asm.VPMULLD, x, l.pat(hashSecond)), 16)
}

const hashFirst, hashSecond = 0x7feb352d, 0x846ca68b

// half stores x in half precision, rounded to the nearest.
func (l *loop) half(slice string, x reg.VecVirtual) { asm.VCVTPS2PH(U8(0), x, l.mem(slice, 2)) }

func (l *loop) toFloat(x Op) reg.VecVirtual {
	v := l.vec()
	asm.VCVTDQ2PS(x, v)
	return v
}

// toInt drops what stands behind the point.
func (l *loop) toInt(x Op) reg.VecVirtual {
	v := l.vec()
	asm.VCVTTPS2DQ(x, v)
	return v
}

// narrowest stores the 32-bit lanes of v, which are from −128 to 127, as 8 bits each.
func (w width) narrowest(v reg.VecVirtual, m Mem) {
	if w.wide() {
		asm.VPMOVDB(v, m)
		return
	}
	high, packed := asm.XMM(), asm.XMM()
	asm.VEXTRACTI128(U8(1), v, high)
	asm.VPACKSSDW(high, v.AsX(), packed)
	asm.VPACKSSWB(packed, packed, packed)
	asm.VMOVQ(packed, m)
}

// bitsOf stores, as one bit for each lane, where x p y.
func (w width) bitsOf(x Op, p predicate, y Op, m Mem) {
	r := asm.GP32()
	if w.wide() {
		k := asm.K()
		asm.VCMPPS(U8(p), y, x, k)
		asm.KMOVW(k, r)
		asm.MOVW(r.As16(), m)
		return
	}
	mask := w.vec()
	asm.VCMPPS(U8(p), y, x, mask)
	asm.VMOVMSKPS(mask, r)
	asm.MOVB(r.As8(), m)
}

// writeBits emits a loop over n elements of x, which are compared with c, or their
// magnitude is, into one bit each.
func writeBits(w width, name string, p predicate, magnitudes bool) {
	name += w.path
	function(name, "func(x *float32, bits *byte, n int, c float32)")
	bits, x, n := asm.Load(asm.Param("bits"), asm.GP64()), asm.Load(asm.Param("x"), asm.GP64()), asm.Load(asm.Param("n"), asm.GP64())
	a, err := asm.Param("c").Resolve()
	if err != nil {
		panic(err)
	}
	c, at := w.broadcast(a.Addr), asm.GP64()
	var abs reg.VecVirtual
	if magnitudes {
		abs = w.pattern(magnitude)
	}
	asm.XORQ(at, at)
	blocks(name, n, at, w.floats(), 4, func(vector int) {
		v := w.vec()
		asm.VMOVUPS(Mem{Base: x, Index: at, Scale: 4, Disp: vector * w.bytes}, v)
		if magnitudes {
			v = w.and(v, abs)
		}
		w.bitsOf(v, p, c, Mem{Base: bits})
		asm.ADDQ(U32(uint32(w.floats()/8)), bits)
	})
	asm.VZEROUPPER()
	asm.RET()
}

// writeFromSigns emits fromSigns: n elements c, or −c where a bit is set. shifts move
// the bit of each lane to the place of the sign.
func writeFromSigns(w width) {
	name := "fromSigns" + w.path
	function(name, "func(dst *float32, bits *byte, n int, c float32, shifts *int32)")
	dst, bits, n := asm.Load(asm.Param("dst"), asm.GP64()), asm.Load(asm.Param("bits"), asm.GP64()), asm.Load(asm.Param("n"), asm.GP64())
	a, err := asm.Param("c").Resolve()
	if err != nil {
		panic(err)
	}
	c, shifts, at := w.broadcast(a.Addr), w.vec(), asm.GP64()
	asm.VMOVUPS(Mem{Base: asm.Load(asm.Param("shifts"), asm.GP64())}, shifts)
	sign := w.pattern(signBit)
	asm.XORQ(at, at)
	blocks(name, n, at, w.floats(), 4, func(vector int) {
		r, low, v := asm.GP32(), asm.XMM(), w.vec()
		if w.wide() {
			asm.MOVWLZX(Mem{Base: bits}, r)
		} else {
			asm.MOVBLZX(Mem{Base: bits}, r)
		}
		asm.VMOVD(r, low)
		asm.VPBROADCASTD(low, v)
		asm.VPSLLVD(shifts, v, v)
		v = w.and(v, sign)
		w.xor(c, v)
		asm.VMOVUPS(v, Mem{Base: dst, Index: at, Scale: 4, Disp: vector * w.bytes})
		asm.ADDQ(U32(uint32(w.floats()/8)), bits)
	})
	asm.VZEROUPPER()
	asm.RET()
}

const signBit = 0x80000000
