package main

import (
	. "github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

// A tile is a piece of a matrix product that fits the registers. Both widths
// compute the same one, the narrow one in quarters.
const (
	tileRows = 8
	tileCols = 32
)

// writeTile emits tile, C ← C + A·B with A of tileRows × n, column by column,
// B of n × tileCols, row by row, and C with rows that are stride floats apart.
// Every element is one chain of sums over the inner index. In tileFused its
// links are fused multiplications and additions.
func writeTile(w width, fused bool) {
	name := "tile" + w.path
	if fused {
		name = "tileFused" + w.path
	}
	function(name, "func(a, b *float32, n int, c *float32, stride int)")
	rows, cols := tileRows, tileCols
	if !w.wide() {
		rows, cols = tileRows/2, tileCols/2
	}
	a0, b0 := asm.Load(asm.Param("a"), asm.GP64()), asm.Load(asm.Param("b"), asm.GP64())
	n, c0 := asm.Load(asm.Param("n"), asm.GP64()), asm.Load(asm.Param("c"), asm.GP64())
	stride := asm.Load(asm.Param("stride"), asm.GP64())
	a, b, c, left := asm.GP64(), asm.GP64(), asm.GP64(), asm.GP64()
	for row := 0; row < tileRows; row += rows {
		for col := 0; col < tileCols; col += cols {
			label := name + "_" + string(rune('a'+row/rows*2+col/cols))
			acc := make([][]reg.VecVirtual, rows)
			each := func(move func(m Mem, v reg.VecVirtual)) {
				asm.LEAQ(Mem{Base: c0, Disp: 4 * col}, c)
				for r := range row + rows {
					if r >= row {
						for i := range acc[r-row] {
							move(Mem{Base: c, Disp: i * w.bytes}, acc[r-row][i])
						}
					}
					if r+1 < row+rows {
						asm.LEAQ(Mem{Base: c, Index: stride, Scale: 4}, c)
					}
				}
			}
			for r := range acc {
				acc[r] = make([]reg.VecVirtual, cols/w.floats())
				for i := range acc[r] {
					acc[r][i] = w.vec()
				}
			}
			each(func(m Mem, v reg.VecVirtual) { asm.VMOVUPS(m, v) })
			asm.LEAQ(Mem{Base: a0, Disp: 4 * row}, a)
			asm.LEAQ(Mem{Base: b0, Disp: 4 * col}, b)
			asm.MOVQ(n, left)
			asm.Label(label + "_next")
			asm.CMPQ(left, U8(0))
			asm.JEQ(LabelRef(label + "_end"))
			right := make([]reg.VecVirtual, cols/w.floats())
			for i := range right {
				right[i] = w.vec()
				asm.VMOVUPS(Mem{Base: b, Disp: i * w.bytes}, right[i])
			}
			for r := range acc {
				x := w.broadcast(Mem{Base: a, Disp: 4 * r})
				for i, y := range right {
					if fused {
						asm.VFMADD231PS(x, y, acc[r][i])
						continue
					}
					v := w.vec()
					asm.VMULPS(x, y, v)
					asm.VADDPS(v, acc[r][i], acc[r][i])
				}
			}
			asm.ADDQ(U32(4*tileRows), a)
			asm.ADDQ(U32(4*tileCols), b)
			asm.SUBQ(U32(1), left)
			asm.JMP(LabelRef(label + "_next"))
			asm.Label(label + "_end")
			each(func(m Mem, v reg.VecVirtual) { asm.VMOVUPS(v, m) })
		}
	}
	asm.VZEROUPPER()
	asm.RET()
}

// writeTurn emits turn, which writes n columns, a multiple of eight, of eight
// rows of src as n rows of dst. The strides are in floats. AVX2 is enough for it.
func writeTurn() {
	const name = "turn"
	function(name, "func(dst *float32, dstStride int, src *float32, srcStride int, n int)")
	dst, dstStride := asm.Load(asm.Param("dst"), asm.GP64()), asm.Load(asm.Param("dstStride"), asm.GP64())
	src, srcStride := asm.Load(asm.Param("src"), asm.GP64()), asm.Load(asm.Param("srcStride"), asm.GP64())
	n := asm.Load(asm.Param("n"), asm.GP64())
	narrow := widths[0]
	asm.Label(name + "_next")
	asm.CMPQ(n, U8(0))
	asm.JEQ(LabelRef(name + "_end"))
	// Rows r and r+4 share a register, by halves: what is left to do then
	// happens within the halves.
	from := asm.GP64()
	asm.MOVQ(src, from)
	half := [8]reg.VecVirtual{}
	for r := range 8 {
		for side := range 2 {
			m := Mem{Base: from, Disp: 16 * side}
			if r < 4 {
				half[4*side+r] = narrow.vec()
				asm.VMOVUPS(m, half[4*side+r].AsX())
			} else {
				asm.VINSERTF128(U8(1), m, half[4*side+r-4], half[4*side+r-4])
			}
		}
		if r < 7 {
			asm.LEAQ(Mem{Base: from, Index: srcStride, Scale: 4}, from)
		}
	}
	op := func(f func(...Op), ops ...Op) reg.VecVirtual {
		v := narrow.vec()
		f(append(ops, v)...)
		return v
	}
	for side := range 2 {
		h := half[4*side:]
		low01, high01 := op(asm.VUNPCKLPS, h[1], h[0]), op(asm.VUNPCKHPS, h[1], h[0])
		low23, high23 := op(asm.VUNPCKLPS, h[3], h[2]), op(asm.VUNPCKHPS, h[3], h[2])
		for _, v := range []reg.VecVirtual{
			op(asm.VSHUFPS, U8(0x44), low23, low01), op(asm.VSHUFPS, U8(0xee), low23, low01),
			op(asm.VSHUFPS, U8(0x44), high23, high01), op(asm.VSHUFPS, U8(0xee), high23, high01),
		} {
			asm.VMOVUPS(v, Mem{Base: dst})
			asm.LEAQ(Mem{Base: dst, Index: dstStride, Scale: 4}, dst)
		}
	}
	asm.ADDQ(U32(32), src)
	asm.SUBQ(U32(8), n)
	asm.JMP(LabelRef(name + "_next"))
	asm.Label(name + "_end")
	asm.VZEROUPPER()
	asm.RET()
}
