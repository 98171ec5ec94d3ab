package main

import (
	. "github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

// writeRounded emits addRounded, sum = sum + Σ wᵢ·inᵢ over k ≥ 1 contributions, with every
// product rounded to a whole number. While the contributions go by, a tile has two sums in
// registers: one in float64 that is so large that only multiples of 2³² stay of the products,
// and one of whole numbers for what that leaves of them. See [rounders] of package vec.
func writeRounded(w width) {
	name := "addRounded" + w.path
	function(name, "func(sum *int64, n int, in **float32, factors *float64, k int, start int, rounders *float64)")
	sum, n := asm.Load(asm.Param("sum"), asm.GP64()), asm.Load(asm.Param("n"), asm.GP64())
	in, factors, k := asm.Load(asm.Param("in"), asm.GP64()), asm.Load(asm.Param("factors"), asm.GP64()), asm.Load(asm.Param("k"), asm.GP64())
	start, consts := asm.Load(asm.Param("start"), asm.GP64()), asm.Load(asm.Param("rounders"), asm.GP64())
	rounder := w.vec()
	asm.VBROADCASTSD(Mem{Base: consts}, rounder)
	at, src, i, x := asm.GP64(), asm.GP64(), asm.GP64(), asm.GP64()
	asm.XORQ(at, at)
	per := w.bytes / 8 // float64 in a vector
	tile := func(vectors int, label string) {
		asm.MOVQ(start, src)
		asm.ADDQ(at, src)
		asm.XORQ(i, i)
		high, low := make([]reg.VecVirtual, vectors), make([]reg.VecVirtual, vectors)
		for v := range high {
			high[v], low[v] = w.vec(), w.vec()
			asm.VBROADCASTSD(Mem{Base: consts, Disp: 8}, high[v])
			asm.VBROADCASTSD(Mem{Base: consts, Disp: 16}, low[v])
		}
		asm.Label(label)
		asm.MOVQ(Mem{Base: in, Index: i, Scale: 8}, x)
		factor := w.vec()
		asm.VBROADCASTSD(Mem{Base: factors, Index: i, Scale: 8}, factor)
		for v := range high {
			term, sum := w.vec(), w.vec()
			m := Mem{Base: x, Index: src, Scale: 4, Disp: 4 * per * v}
			prefetch(m, 2048)
			asm.VCVTPS2PD(m, term)
			asm.VMULPD(factor, term, term)
			asm.VADDPD(term, high[v], sum)
			asm.VSUBPD(high[v], sum, high[v]) // what the sum took of the term
			asm.VSUBPD(high[v], term, term)
			asm.VMOVAPD(sum, high[v])
			asm.VADDPD(rounder, term, term)
			asm.VPADDQ(term, low[v], low[v])
		}
		asm.INCQ(i)
		asm.CMPQ(i, k)
		asm.JLT(LabelRef(label))
		for v := range high {
			out := Mem{Base: sum, Index: at, Scale: 8, Disp: w.bytes * v}
			asm.VPSLLQ(U8(32), high[v], high[v]) // of the rounder itself nothing stays
			asm.VPADDQ(high[v], low[v], low[v])
			asm.VPADDQ(out, low[v], low[v])
			asm.VMOVUPD(low[v], out)
		}
	}
	const many = 4
	left := asm.GP64()
	asm.MOVQ(n, left)
	asm.SUBQ(U32(uint32(many*per)), left)
	asm.JLT(LabelRef(name + "_one"))
	asm.Label(name + "_many")
	tile(many, name+"_manyNext")
	asm.ADDQ(U32(uint32(many*per)), at)
	asm.CMPQ(at, left)
	asm.JLE(LabelRef(name + "_many"))
	asm.Label(name + "_one")
	asm.CMPQ(at, n)
	asm.JGE(LabelRef(name + "_end"))
	tile(1, name+"_oneNext")
	asm.ADDQ(U32(uint32(per)), at)
	asm.JMP(LabelRef(name + "_one"))
	asm.Label(name + "_end")
	asm.VZEROUPPER()
	asm.RET()
}

// writeFromFixed emits fromFixed, dst = sum·c. Both halves of a whole number become the last
// bits of a float64, the upper one with its sign turned, and what was added to them for that
// goes when one is taken off the other: consts are in package vec.
func writeFromFixed(w width) {
	name := "fromFixed" + w.path
	function(name, "func(dst *float32, sum *int64, n int, c *float64)")
	dst, sum, n := asm.Load(asm.Param("dst"), asm.GP64()), asm.Load(asm.Param("sum"), asm.GP64()), asm.Load(asm.Param("n"), asm.GP64())
	c, at := asm.Load(asm.Param("c"), asm.GP64()), asm.GP64()
	consts := make([]reg.VecVirtual, 5)
	for i := range consts {
		consts[i] = w.vec()
		asm.VBROADCASTSD(Mem{Base: c, Disp: 8 * i}, consts[i])
	}
	factor, mask, lower, upper, both := consts[0], consts[1], consts[2], consts[3], consts[4]
	asm.XORQ(at, at)
	per := w.bytes / 8 // float64 in a vector
	blocks(name, n, at, 8, 2, func(vector int) {
		for lane := 0; lane < 8; lane += per {
			x, high := w.vec(), w.vec()
			asm.VMOVUPD(Mem{Base: sum, Index: at, Scale: 8, Disp: 8 * (8*vector + lane)}, x)
			asm.VPSRLQ(U8(32), x, high)
			w.xor(upper, high)
			asm.VSUBPD(both, high, high)
			low := w.or(w.and(x, mask), lower)
			asm.VADDPD(high, low, low)
			asm.VMULPD(factor, low, low)
			out := Mem{Base: dst, Index: at, Scale: 4, Disp: 4 * (8*vector + lane)}
			if w.wide() {
				short := asm.YMM()
				asm.VCVTPD2PS(low, short)
				asm.VMOVUPS(short, out)
			} else {
				short := asm.XMM()
				asm.VCVTPD2PSY(low, short)
				asm.VMOVUPS(short, out)
			}
		}
	})
	asm.VZEROUPPER()
	asm.RET()
}
