package main

import (
	. "github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

// These are the kernels of vec/planes.go. They serve both paths with AVX2. n counts bytes, and is a positive multiple of 64.

func writePlanes() {
	writeRotate()
	writeDifferences("Half", asm.VPSUBW, asm.VPADDW, asm.VPSLLW, asm.VPSRLW, asm.VPSRAW, 15)
	writeDifferences("Single", asm.VPSUBD, asm.VPADDD, asm.VPSLLD, asm.VPSRLD, asm.VPSRAD, 31)
	writeZip()
	writeMark()
	writePartition("partitionAsm", false)
	writePartition("unpartitionAsm", true)
}

// binary is an instruction with two sources and a destination.
type binary func(...Op)

// of returns y op x in a new register.
func (op binary) of(x, y Op) reg.VecVirtual {
	v := asm.YMM()
	op(x, y, v)
	return v
}

// fixed adapts an instruction that has only one number of operands.
func fixed(op func(Op, Op, Op)) binary { return func(o ...Op) { op(o[0], o[1], o[2]) } }

var (
	and, andNot, or, xor  binary = fixed(asm.VPAND), fixed(asm.VPANDN), fixed(asm.VPOR), fixed(asm.VPXOR)
	shiftLeft, shiftRight binary = asm.VPSLLVQ, asm.VPSRLVQ
	lowPairs, highPairs   binary = asm.VPUNPCKLQDQ, asm.VPUNPCKHQDQ
)

func argument(name string) reg.Register { return asm.Load(asm.Param(name), asm.GP64()) }

// everywhere fills a register with an argument of 64 bits.
func everywhere(name string) reg.VecVirtual {
	x, v := asm.XMM(), asm.YMM()
	asm.VMOVQ(argument(name), x)
	asm.VPBROADCASTQ(x, v)
	return v
}

func load(m Mem) reg.VecVirtual {
	v := asm.YMM()
	asm.VMOVDQU(m, v)
	return v
}

// mix has the bits of x that mask selects, and the others of y.
func mix(mask, x, y Op) reg.VecVirtual { return or.of(and.of(x, mask), andNot.of(y, mask)) }

// eachStep emits a loop that ends the function. at advances by step, while at·scale is below the argument n.
func eachStep(step, scale int, body func(at reg.Register), finish ...func()) {
	at, n := asm.GP64(), argument("n")
	asm.SHRQ(U8(uint8(scale/2)), n)
	asm.XORQ(at, at)
	asm.Label("loop")
	body(at)
	asm.ADDQ(U32(uint32(step)), at)
	asm.CMPQ(at, n)
	asm.JB(LabelRef("loop"))
	for _, f := range finish {
		f()
	}
	asm.VZEROUPPER()
	asm.RET()
}

func index(base, at reg.Register) Mem { return Mem{Base: base, Index: at, Scale: 1} }

func writeRotate() {
	function("rotateAsm", "func(dst, x *byte, n int, left, right, low uint64)")
	dst, x, left, right, low := argument("dst"), argument("x"), everywhere("left"), everywhere("right"), everywhere("low")
	eachStep(32, 1, func(at reg.Register) {
		v := load(index(x, at))
		asm.VMOVDQU(mix(low, shiftRight.of(right, v), shiftLeft.of(left, v)), index(dst, at))
	})
}

func writeDifferences(name string, sub, add, left, right, signed binary, top uint8) {
	write := func(name string, result func(x, base Op) Op) {
		function(name, "func(dst, x, base *byte, n int)")
		dst, x, base := argument("dst"), argument("x"), argument("base")
		eachStep(32, 1, func(at reg.Register) { asm.VMOVDQU(result(load(index(x, at)), index(base, at)), index(dst, at)) })
	}
	write("differ"+name, func(x, base Op) Op {
		d := sub.of(base, x)
		return xor.of(left.of(U8(1), d), signed.of(U8(top), d))
	})
	write("undiffer"+name, func(z, base Op) Op {
		return add.of(base, xor.of(right.of(U8(1), z), signed.of(U8(top), left.of(U8(top), z))))
	})
}

func writeZip() {
	const signature = "func(x, even, odd *byte, n int, mask, shift uint64)"
	swapMiddle := func(x Op) reg.VecVirtual {
		v := asm.YMM()
		asm.VPERMQ(U8(0xd8), x, v)
		return v
	}
	// exchange is its own inverse.
	exchange := func(a, b, mask, shift Op) (Op, Op) {
		return mix(mask, a, shiftLeft.of(shift, b)), mix(mask, shiftRight.of(shift, a), b)
	}
	for _, name := range []string{"unzipAsm", "zipAsm"} {
		function(name, signature)
		x, even, odd, mask, shift := argument("x"), argument("even"), argument("odd"), everywhere("mask"), everywhere("shift")
		eachStep(32, 2, func(at reg.Register) {
			first := Mem{Base: x, Index: at, Scale: 2}
			if name == "zipAsm" {
				a, b := exchange(swapMiddle(index(even, at)), swapMiddle(index(odd, at)), mask, shift)
				asm.VMOVDQU(lowPairs.of(b, a), first)
				asm.VMOVDQU(highPairs.of(b, a), first.Offset(32))
				return
			}
			u, v := load(first), load(first.Offset(32))
			a, b := exchange(lowPairs.of(v, u), highPairs.of(v, u), mask, shift)
			asm.VMOVDQU(swapMiddle(a), index(even, at))
			asm.VMOVDQU(swapMiddle(b), index(odd, at))
		})
	}
}

func writeMark() {
	function("markAsm", "func(bitmap, x *byte, n int) int")
	bitmap, x, zero, count := argument("bitmap"), argument("x"), widths[0].pattern(0), asm.GP64()
	asm.XORQ(count, count)
	eachStep(32, 1, func(at reg.Register) {
		bits := asm.GP64()
		isZero := asm.YMM()
		asm.VPCMPEQB(index(x, at), zero, isZero)
		asm.VPMOVMSKB(isZero, bits.As32())
		asm.NOTL(bits.As32())
		asm.MOVL(bits.As32(), Mem{Base: bitmap})
		asm.ADDQ(U8(4), bitmap)
		asm.POPCNTL(bits.As32(), bits.As32())
		asm.ADDQ(bits, count)
	}, func() { asm.Store(count, asm.ReturnIndex(0)) })
}

// writePartition emits a loop over eight words at a time. Both ends of the sorted words are accessed as whole vectors,
// of which later rounds overwrite or read again what is surplus. It returns the bytes at the front.
func writePartition(name string, undo bool) {
	function(name, "func(sorted, x, base *byte, n int, size int, limit uint64, shuffles *[256][3][16]byte) int")
	sorted, x, base, shuffles := argument("sorted"), argument("x"), argument("base"), argument("shuffles")
	limit, front, back := everywhere("limit").AsX(), asm.GP64(), argument("size")
	asm.XORQ(front, front)
	eachStep(16, 1, func(at reg.Register) {
		v, small, row := asm.XMM(), asm.GP64(), asm.GP64()
		asm.VMOVDQU(index(base, at), v)
		asm.VPADDW(v, v, v)
		asm.VPSRLW(U8(8), v, v)
		asm.VPCMPGTW(v, limit, v)
		asm.VPACKSSWB(v, v, v)
		asm.VPMOVMSKB(v, small.As32())
		asm.MOVBLZX(small.As8(), small.As32())
		asm.IMUL3Q(U8(48), small, row)
		first, last := index(sorted, front), index(sorted, back).Offset(-16)
		if u := asm.XMM(); undo {
			asm.VMOVDQU(first, u)
			asm.VMOVDQU(last, v)
			asm.VPSHUFB(index(shuffles, row).Offset(16), u, u)
			asm.VPSHUFB(index(shuffles, row).Offset(32), v, v)
			asm.VPOR(u, v, v)
			asm.VMOVDQU(v, index(x, at))
		} else {
			asm.VMOVDQU(index(x, at), v)
			asm.VPSHUFB(index(shuffles, row), v, v)
			asm.VMOVDQU(v, first)
			asm.VMOVDQU(v, last)
		}
		asm.POPCNTQ(small, small)
		asm.LEAQ(Mem{Base: front, Index: small, Scale: 2}, front)
		asm.LEAQ(Mem{Base: back, Index: small, Scale: 2, Disp: -16}, back)
	}, func() { asm.Store(front, asm.ReturnIndex(0)) })
}
