package portable

import (
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"testing"
)

// arguments returns special values, the borders between the functions' cases, and random numbers of all sizes.
func arguments() []float64 {
	all := []float64{math.NaN(), math.Inf(1), math.Inf(-1)}
	borders := []float64{0, 0.5, 1, 2, math.Sqrt2, 0x1p-54, 0x1p-1022, math.MaxFloat64}
	for k := range 2200 {
		borders = append(borders, float64(k)*math.Ln2/2)
	}
	for _, x := range borders {
		for _, near := range []float64{math.Nextafter(x, -1), x, math.Nextafter(x, math.Inf(1))} {
			all = append(all, near, -near)
		}
	}
	random := rand.NewPCG(1, 2)
	for i := range 200_000 {
		all = append(all, math.Ldexp(float64(int64(random.Uint64())), i%16-68))
		if i%8 == 0 {
			all = append(all, math.Float64frombits(random.Uint64()))
		}
	}
	return all
}

func digest(f func(x, y float64) float64) (sum uint64) {
	all := arguments()
	for i, x := range all {
		result := f(x, all[i*7919%len(all)])
		if math.IsNaN(result) {
			result = math.NaN()
		}
		sum = (sum ^ sum>>32 ^ math.Float64bits(result)) * 1099511628211
	}
	return sum
}

func unary(f func(float64) float64) func(x, y float64) float64 {
	return func(x, _ float64) float64 { return f(x) }
}

// The wanted digests are those of package math in Go 1.26 on x86 with FMA.
func TestBits(t *testing.T) {
	for name, c := range map[string]struct {
		ours, standard func(x, y float64) float64
		want           uint64
	}{
		"Exp":   {unary(Exp), unary(math.Exp), 0xd57c8e13e2b7601a},
		"Log":   {unary(Log), unary(math.Log), 0xf137fe3c96d9f184},
		"Expm1": {unary(Expm1), unary(math.Expm1), 0x41e1011aa990c70f},
		"Pow":   {Pow, math.Pow, 0x893a34aa744aeca1},
		"Hypot": {Hypot, math.Hypot, 0x604f23657c53e63b},
	} {
		if got := digest(c.ours); got != c.want {
			t.Errorf("%s has the digest %#x, want %#x; package math has %#x here", name, got, c.want, digest(c.standard))
		}
	}
}

func TestWithoutFMA(t *testing.T) {
	cmd := exec.Command(os.Args[0], "-test.run=^TestBits$")
	cmd.Env = append(os.Environ(), "GODEBUG=cpu.fma=off")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
