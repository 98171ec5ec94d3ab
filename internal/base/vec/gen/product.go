package main

import (
	"fmt"

	. "github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

// The large tile has 24 sums in registers with AVX-512. AVX2 computes it in quarters of 12 sums.
const (
	largeRows   = 12
	largeStride = 272 // floats between the rows of A
	largeUnroll = 4
)

// writeLargeTile emits tileLarge, which computes C ← A·B, or C ← C + A·B if more is not 0. A has largeRows rows of n
// elements, B has n rows of tileCols elements, and the rows of C are stride floats apart. Every element is one chain
// of fused multiplications and additions over the inner index.
func writeLargeTile(w width) {
	name := "tileLarge" + w.path
	function(name, "func(a, b *float32, n int, c *float32, stride, more int)")
	rows, cols := largeRows, tileCols
	if !w.wide() {
		rows, cols = largeRows/2, tileCols/2
	}
	load := func(param string) reg.Register { return asm.Load(asm.Param(param), asm.GP64()) }
	a0, b0, n, c0, stride, more := load("a"), load("b"), load("n"), load("c"), load("stride"), load("more")
	a, b, c, left := asm.GP64(), asm.GP64(), asm.GP64(), asm.GP64()

	// The caller continues with the tile below, whose rows are too far apart for the processor to predict.
	asm.MOVQ(c0, c)
	for r := range 2 * largeRows {
		if r >= largeRows {
			asm.PREFETCHT0(Mem{Base: c})
			asm.PREFETCHT0(Mem{Base: c, Disp: 64})
		}
		asm.LEAQ(Mem{Base: c, Index: stride, Scale: 4}, c)
	}

	for col := 0; col < tileCols; col += cols {
		for row := 0; row < largeRows; row += rows {
			label := fmt.Sprintf("%s_%d_%d", name, row, col)
			sums := make([][2]reg.VecVirtual, rows)
			for r := range sums {
				sums[r] = [2]reg.VecVirtual{w.pattern(0), w.pattern(0)}
			}
			eachSum := func(move func(Mem, reg.VecVirtual)) {
				asm.LEAQ(Mem{Base: c0, Disp: 4 * col}, c)
				for r := range row + rows {
					if r >= row {
						move(Mem{Base: c}, sums[r-row][0])
						move(Mem{Base: c, Disp: w.bytes}, sums[r-row][1])
					}
					asm.LEAQ(Mem{Base: c, Index: stride, Scale: 4}, c)
				}
			}
			asm.CMPQ(more, U8(0))
			asm.JEQ(LabelRef(label + "_start"))
			eachSum(func(m Mem, v reg.VecVirtual) { asm.VMOVUPS(m, v) })
			asm.Label(label + "_start")
			asm.LEAQ(Mem{Base: a0, Disp: 4 * row * largeStride}, a)
			asm.LEAQ(Mem{Base: b0, Disp: 4 * col}, b)
			asm.MOVQ(n, left)
			for _, unroll := range []int{largeUnroll, 1} {
				loop := fmt.Sprintf("%s_by%d", label, unroll)
				asm.Label(loop)
				asm.CMPQ(left, U8(unroll))
				asm.JLT(LabelRef(loop + "_end"))
				for k := range unroll {
					right := [2]reg.VecVirtual{w.vec(), w.vec()}
					for i, y := range right {
						asm.VMOVUPS(Mem{Base: b, Disp: 4*k*tileCols + i*w.bytes}, y)
					}
					for r := range sums {
						x := w.broadcast(Mem{Base: a, Disp: 4 * (r*largeStride + k)})
						for i, y := range right {
							asm.VFMADD231PS(x, y, sums[r][i])
						}
					}
				}
				asm.ADDQ(U32(4*unroll), a)
				asm.ADDQ(U32(4*unroll*tileCols), b)
				asm.SUBQ(U32(unroll), left)
				asm.JMP(LabelRef(loop))
				asm.Label(loop + "_end")
			}
			eachSum(func(m Mem, v reg.VecVirtual) { asm.VMOVUPS(v, m) })
		}
	}
	asm.VZEROUPPER()
	asm.RET()
}
