package main

import (
	. "github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

// writeScreen emits screen4, which goes over four parts of n bytes each, a multiple of 64,
// one beside the other, and returns the raw CRC-32C of all that follows crc. The
// instruction for CRC-32C takes three cycles, and one can begin in each: three parts keep it
// busy. The fourth is folded by carry-less products, which another unit of the processor
// makes. keys has the two that move a fold on by 64 bytes, and those that move a checksum on
// by three, two and one parts. In every lane of top remains the greatest element without its
// sign, times two. Elements have 32 bits, or with half set 16.
//
// With wide set the folds are twice as wide (VPCLMULQDQ): the fourth part has 2n bytes then, and
// the keys are for that.
func writeScreen(half, wide bool) {
	name := "screen4"
	twice, top := asm.VPADDD, asm.VPMAXUD
	if half {
		name = "screen4Half"
		twice, top = asm.VPADDW, asm.VPMAXUW
	}
	vector, width := asm.XMM, 16
	if wide {
		name, vector, width = name+"Wide", asm.YMM, 32
	}
	function(name, "func(b *byte, n int, crc uint32, keys *[5]uint64, lanes *uint32) uint32")
	const parts, folded, round = 4, 3, 64
	var part [parts]reg.GPVirtual
	part[0] = asm.Load(asm.Param("b"), asm.GP64()).(reg.GPVirtual)
	n, keys := asm.Load(asm.Param("n"), asm.GP64()), asm.Load(asm.Param("keys"), asm.GP64())
	lanes := asm.Load(asm.Param("lanes"), asm.GP64())
	end := asm.GP64()
	asm.LEAQ(Mem{Base: part[0], Index: n, Scale: 1}, end)
	for i := 1; i < parts; i++ {
		part[i] = asm.GP64()
		asm.LEAQ(Mem{Base: part[i-1], Index: n, Scale: 1}, part[i])
	}
	var sums [folded]reg.GPVirtual
	for i := range sums {
		sums[i] = asm.GP64()
		asm.XORL(sums[i].As32(), sums[i].As32())
	}
	asm.Load(asm.Param("crc"), sums[0].As32())
	var most [2]reg.VecVirtual // two, for more than one comparison at a time
	for i := range most {
		most[i] = asm.YMM()
		asm.VMOVDQU(Mem{Base: lanes}, most[i])
	}
	look := func(at Mem, i int) {
		data := asm.YMM()
		asm.VMOVDQU(at, data)
		twice(data, data, data)
		top(data, most[i%2], most[i%2])
	}
	key := vector()
	asm.VBROADCASTI128(Mem{Base: keys}, key.AsY())
	var fold [4]reg.VecVirtual
	for i := range fold {
		fold[i] = vector()
		asm.VPXOR(fold[i], fold[i], fold[i])
	}

	// One stream of prefetches, a call ahead, is faster from main memory than one for each part.
	ahead, lines := asm.GP64(), folded+len(fold)*width/round
	asm.IMUL3Q(U32(lines), n, ahead)
	asm.ADDQ(part[0], ahead)

	asm.Label(name + "_next")
	for i := range lines {
		asm.PREFETCHT1(Mem{Base: ahead, Disp: i * round})
	}
	asm.ADDQ(U32(lines*round), ahead)
	for word := range round / 8 {
		for i, s := range sums {
			asm.CRC32Q(Mem{Base: part[i], Disp: 8 * word}, s)
		}
		if f := fold[word/2]; word%2 == 0 {
			low := vector()
			asm.VPCLMULQDQ(U8(0x00), key, f, low)
			asm.VPCLMULQDQ(U8(0x11), key, f, f)
			asm.VPXOR(low, f, f)
			asm.VPXOR(Mem{Base: part[folded], Disp: word / 2 * width}, f, f)
		}
		look(Mem{Base: part[word/2], Disp: word % 2 * 32}, word) // one of the eight of a round in each turn
	}
	if wide {
		look(Mem{Base: part[folded], Disp: round}, 0)
		look(Mem{Base: part[folded], Disp: round + 32}, 1)
	}
	for _, p := range part[:folded] {
		asm.ADDQ(U32(round), p)
	}
	asm.ADDQ(U32(len(fold)*width), part[folded])
	asm.CMPQ(part[0], end)
	asm.JLT(LabelRef(name + "_next"))

	top(most[1], most[0], most[0])
	asm.VMOVDQU(most[0], Mem{Base: lanes})
	// The three sums, moved on to the end, are one carry-less product each, whose 64 bits
	// the same instruction brings down to 32.
	for i, s := range sums {
		x, by := asm.XMM(), asm.XMM()
		asm.VMOVQ(s, x)
		asm.VMOVQ(Mem{Base: keys, Disp: 8 * (2 + i)}, by)
		asm.VPCLMULQDQ(U8(0), by, x, x)
		asm.VMOVQ(x, s)
	}
	asm.XORQ(sums[1], sums[0])
	asm.XORQ(sums[2], sums[0])
	crc, last := asm.GP64(), asm.GP64()
	asm.XORL(crc.As32(), crc.As32())
	asm.CRC32Q(sums[0], crc)
	asm.XORL(last.As32(), last.As32())
	for _, f := range fold {
		for i := range width / 8 {
			if i == 2 {
				asm.VEXTRACTI128(U8(1), f, f.AsX())
			}
			word := asm.GP64()
			asm.VPEXTRQ(U8(i%2), f.AsX(), word)
			asm.CRC32Q(word, last)
		}
	}
	asm.XORL(last.As32(), crc.As32())
	asm.VZEROUPPER()
	asm.Store(crc.As32(), asm.ReturnIndex(0))
	asm.RET()
}

// writeFeatures emits extendedFeatures, ECX of leaf 7 of CPUID. Package cpu tells of VPCLMULQDQ only
// beside AVX-512.
func writeFeatures() {
	function("extendedFeatures", "func() uint32")
	asm.MOVL(U32(7), reg.EAX)
	asm.XORL(reg.ECX, reg.ECX)
	asm.CPUID()
	asm.Store(reg.ECX, asm.ReturnIndex(0))
	asm.RET()
}
