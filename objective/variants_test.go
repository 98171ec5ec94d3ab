package objective

import (
	"math"
	"math/rand/v2"
	"testing"
)

func newLoss(t *testing.T, name string, hyper map[string]any) *Loss {
	t.Helper()
	l, err := New(Config{Rule: name, Hyper: hyper})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func wantValue(t *testing.T, what string, l *Loss, want float64) {
	t.Helper()
	if got, _ := l.Take(); !(math.Abs(got-want) < 1e-5) {
		t.Errorf("%s: the loss is %v, want %v", what, got, want)
	}
}

func TestDistancesOfSCORE(t *testing.T) {
	begin := func(hyper map[string]any, copyLogit float64) *Loss {
		l := newLoss(t, "score", hyper)
		l.Begin([]int{0})
		l.Column("logits", 1, 2, []float64{0, 0})
		l.Column(Adversarial, 1, 2, []float64{0, copyLogit})
		return l
	}
	for distance, want := range map[string]float64{
		"squared": 1.125, "l1": 1.5, "l2": 1.060660, "linf": 0.75, "l1_squared": 2.25, "js": 0.380396, "js_root": 0.616762,
	} {
		l := begin(map[string]any{"form": "pgd", "distance": distance}, math.Log(3))
		wantValue(t, distance, l, want)
		if g := l.Climb(); !(g[0] < 0 && g[1] > 0) {
			t.Errorf("%s: the copy climbs along %v, want away from the label", distance, g)
		}
		// A copy that equals its example is at the root's singular point.
		if g := begin(map[string]any{"distance": distance}, 0).Climb(); !(math.Abs(g[0]) < 1e-6) {
			t.Errorf("%s: the gradient at the distance 0 is %v", distance, g)
		}
	}
	wantValue(t, "clip", begin(map[string]any{"form": "pgd", "clip": 0.25}, math.Log(3)), 1)
	wantValue(t, "within the clip", begin(map[string]any{"form": "pgd", "clip": 0.8}, math.Log(3)), 0)
	wantValue(t, "trades", begin(map[string]any{"distance": "l1", "beta": 6}, math.Log(3)), 1+6*0.5)
}

// twoBlocks begins a batch of one example of class 0. value returns each element of the link's tensors.
func twoBlocks(t *testing.T, logits []float64, value func(name string) float64) *Loss {
	l := newLoss(t, "legendretron", map[string]any{"blocks": 2})
	l.Begin([]int{0})
	l.Column("logits", 1, len(logits), logits)
	for _, tensor := range link(l.Hyper(), len(logits)) {
		data := make([]float64, tensor.Shape[0]*tensor.Shape[1])
		for i := range data {
			data[i] = value(tensor.Name)
		}
		l.Column(tensor.Name, tensor.Shape[0], tensor.Shape[1], data)
	}
	return l
}

func TestBlocksOfLegendreTron(t *testing.T) {
	given := map[string]float64{"w1": -100, "block2.w1": -100, "w0": math.Log(math.Expm1(2)), "block2.w0": math.Log(math.Expm1(3))}
	wantValue(t, "x scaled by 2 and by 3", twoBlocks(t, []float64{1, 0}, func(name string) float64 { return given[name] }), -math.Log(0.997527))

	at := func(x float64) (loss, slope float64) {
		r := rand.New(rand.NewPCG(1, 2))
		loss, grads := twoBlocks(t, []float64{x, 0.3, -0.2}, func(string) float64 { return r.NormFloat64() / 2 }).Take("logits")
		return loss, grads[0].Data()[0]
	}
	const h = 1e-5
	_, slope := at(0.1)
	above, _ := at(0.1 + h)
	below, _ := at(0.1 - h)
	if want := (above - below) / (2 * h); !(math.Abs(slope-want) < 1e-6) || slope == 0 {
		t.Errorf("the derivative is %v, and the finite difference %v", slope, want)
	}
}

// beginAnswers begins a batch of answers that have one token each, with the given column vectors.
func beginAnswers(l *Loss, count int, columns map[string][]float64) {
	l.Begin(nil)
	answer, length := make([]float64, count), make([]float64, count)
	for i := range count {
		answer[i], length[i] = float64(i), 1
	}
	l.Column("answer", count, 1, answer)
	l.Column("len", count, 1, length)
	for name, data := range columns {
		l.Column(name, len(data), 1, data)
	}
}

func TestAnchorOfAPA(t *testing.T) {
	for _, c := range []struct {
		anchor   string
		kl, want float64
	}{{"ref", 0, 0}, {"ref", 1, 0}, {"old", 0, 0.25}} {
		l := newLoss(t, "apa", map[string]any{"anchor": c.anchor, "kl": c.kl, "vf": 0})
		beginAnswers(l, 1, map[string][]float64{"logp": {-1}, "old": {-1.5}, "ref": {-2}, "token_reward": {1}, "value": {0}})
		wantValue(t, c.anchor, l, c.want)
	}
	// The advantages 1 and 5 become ∓1/√2.
	l := newLoss(t, "apa", map[string]any{"anchor": "ref", "whiten": true, "vf": 0})
	beginAnswers(l, 2, map[string][]float64{"logp": {-1, -1}, "old": {-1, -1}, "ref": {-1, -1}, "token_reward": {1, 5}, "value": {0, 0}})
	wantValue(t, "whitened", l, 0.5)
}

// Only the rejected answer differs from the reference, and only in its distribution, so the margin is its risk.
func TestEntropicRiskOfRaDPO(t *testing.T) {
	for mu, risk := range map[float64]float64{1: math.Log(4.0 / 3), 1e-5: 0.143841} {
		l := newLoss(t, "ra_dpo", map[string]any{"risk": "erm", "mu": mu, "beta": 1})
		beginAnswers(l, 2, map[string][]float64{"logp": {-1, -1}, "ref": {-1, -1}, "chosen": {0}, "rejected": {1}})
		l.Column("logits", 2, 2, []float64{0, 0, 0, math.Log(3)})
		l.Column("ref_logits", 2, 2, []float64{0, 0, 0, 0})
		wantValue(t, "erm", l, math.Log1p(math.Exp(risk)))
	}
}
