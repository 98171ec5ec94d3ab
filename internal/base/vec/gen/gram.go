package main

import (
	. "github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

// gramRows is how many rows meet how many others in a tile of pairs.
const gramRows = 4

// writePairs emits gram, Σ x·y of every pair of a row in a and one in b, or
// distances, Σ (x − y)², each in eight lanes of float64. It continues from the
// lanes it is given. n is a multiple of eight.
//
// Products of two float32 are exact in float64, so that it makes no difference
// that those of gram are fused with their addition. Squares are not.
//
// The narrow path has registers for a quarter: half of the lanes of half of the
// pairs.
func writePairs(w width, squares bool) {
	name := "gram" + w.path
	if squares {
		name = "distances" + w.path
	}
	function(name, "func(a, b **float32, n int, lanes *float64)")
	var rows [2][gramRows]reg.GPVirtual
	for side, p := range []string{"a", "b"} {
		list := asm.Load(asm.Param(p), asm.GP64())
		for i := range rows[side] {
			rows[side][i] = asm.GP64()
			asm.MOVQ(Mem{Base: list, Disp: 8 * i}, rows[side][i])
		}
	}
	n, lanes, at := asm.Load(asm.Param("n"), asm.GP64()), asm.Load(asm.Param("lanes"), asm.GP64()), asm.GP64()
	cols := gramRows
	if !w.wide() {
		cols /= 2
	}
	for lane := 0; lane < 8; lane += w.bytes / 8 {
		for col := 0; col < gramRows; col += cols {
			label := name + "_" + string(rune('a'+lane/4*2+col/2))
			var acc [gramRows][gramRows]reg.VecVirtual
			out := func(i, j int) Mem { return Mem{Base: lanes, Disp: 8 * (8*(gramRows*i+col+j) + lane)} }
			for i := range gramRows {
				for j := range cols {
					acc[i][j] = w.vec()
					asm.VMOVUPD(out(i, j), acc[i][j])
				}
			}
			load := func(row reg.GPVirtual) reg.VecVirtual {
				v := w.vec()
				asm.VCVTPS2PD(Mem{Base: row, Index: at, Scale: 4, Disp: 4 * lane}, v)
				return v
			}
			asm.XORQ(at, at)
			blocks(label, n, at, 8, 1, func(int) {
				var x [gramRows]reg.VecVirtual
				for i := range x {
					x[i] = load(rows[0][i])
				}
				for j := range cols {
					y := load(rows[1][col+j])
					for i := range x {
						if !squares {
							asm.VFMADD231PD(x[i], y, acc[i][j])
							continue
						}
						d := w.vec()
						asm.VSUBPD(y, x[i], d)
						asm.VMULPD(d, d, d)
						asm.VADDPD(d, acc[i][j], acc[i][j])
					}
				}
			})
			for i := range gramRows {
				for j := range cols {
					asm.VMOVUPD(acc[i][j], out(i, j))
				}
			}
		}
	}
	asm.VZEROUPPER()
	asm.RET()
}
