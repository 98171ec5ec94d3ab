package dataset

import (
	"math"
	"strconv"
)

// Up to this many digits, they and their power of ten are exact in a float64, so that one division rounds correctly.
const exactDigits = 15

var powersOfTen = [exactDigits + 1]float64{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15}

// parseFloat returns what [strconv.ParseFloat] does, and whether that is a finite number. It decides short decimals and
// dates by itself, because they are most cells of most tables.
func parseFloat(cell string, bits int) (float64, bool) {
	text, sign := cell, 1.0
	if text != "" && text[0] == '-' {
		text, sign = text[1:], -1
	}
	whole, point, i := int64(0), -1, 0
	for ; i < len(text); i++ {
		if digit := text[i] - '0'; digit <= 9 {
			whole = 10*whole + int64(digit)
		} else if text[i] == '.' && point < 0 {
			point = i
		} else {
			break
		}
	}
	digits, decimals := i, 0
	if point >= 0 {
		digits, decimals = i-1, i-1-point
	}
	if i < len(text) && (text[i] == '-' || text[i] == ':' || text[i] == '/') {
		return 0, false
	}
	if i == len(text) && digits > 0 && digits <= exactDigits {
		x := sign * (float64(whole) / powersOfTen[decimals])
		if bits == 64 {
			return x, true
		}
		if !isBetweenFloat32s(x) {
			return float64(float32(x)), true
		}
	}
	x, err := strconv.ParseFloat(cell, bits)
	return x, err == nil && x-x == 0
}

// isBetweenFloat32s reports whether x lies exactly in the middle between two normal float32 values.
func isBetweenFloat32s(x float64) bool {
	const lowBits, half = 1<<29 - 1, 1 << 28
	return math.Float64bits(x)&lowBits == half
}
