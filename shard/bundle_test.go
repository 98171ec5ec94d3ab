package shard

import (
	"slices"
	"strings"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/internal/core/aggregate"
)

// pushAs pushes c with an encoding of bundles.
func (s *story) pushAs(encoding wire.Encoding, c contribution) {
	for _, m := range s.messages(c) {
		if m.h.Encoding = encoding; encoding == wire.InBundle {
			m.h.Count, m.h.CRC, m.payload = 0, 0, nil
		} else if encoding == wire.BundleMeanBF16 {
			m.payload = wire.BF16.Append(nil, wire.ViewFloat32s(m.payload), nil)
			m.h.CRC = wire.Checksum(m.payload)
		}
		s.send(m.to, m.h, m.payload)
	}
	s.settle()
}

// withMean returns b with the mean of the bundle of a and b as its values.
func (s *story) withMean(a, b contribution) contribution {
	runner := aggregate.NewRunner(s.cfg.Agg, s.cfg.Layout, aggregate.RunnerOptions{Ranks: 2, Bundle: 2})
	in, err := runner.Step([]aggregate.Contribution[float32]{
		{Meta: aggregate.Meta{Rank: a.rank, Examples: a.examples}, G: a.g},
		{Meta: aggregate.Meta{Rank: b.rank, Examples: b.examples}, G: b.g},
	})
	if err != nil {
		s.t.Fatalf("mean: %v", err)
	}
	b.g = in.G
	return b
}

// Each sequence pushes the bundle of ranks 0 and 1, and completes the step only with its last push. All give the same
// bits. "rest" is the other bundle.
func TestBundleInAnyForm(t *testing.T) {
	if slices.Equal(bundleInAnyForm(t, wire.F32), bundleInAnyForm(t, wire.BF16)) {
		t.Error("bf16 rounds nothing")
	}
}

func bundleInAnyForm(t *testing.T, push wire.Encoding) (want []float32) {
	for _, sequence := range []string{
		"rest 0 1",
		"rest mean header",
		"rest header mean",
		"rest 0 mean",
		"rest header 1 0",
		"rest header 1 mean",
		"rest 0 header 1",
		"header mean 1 rest",
		"header mean 0 rest",
	} {
		cfg := sgdJob(t, 4, 10)
		cfg.Bundle, cfg.Push = 2, push
		s := newStory(t, cfg, 2)
		a, b := s.contribute(0, 0), s.contribute(1, 0)
		pushes := map[string]func(){
			"0":      func() { s.push(a) },
			"1":      func() { s.push(b) },
			"header": func() { s.pushAs(wire.InBundle, a) },
			"mean":   func() { s.pushAs(cfg.MeanEncoding(), s.withMean(a, b)) },
			"rest":   func() { s.push(s.contribute(2, 0), s.contribute(3, 0)) },
		}
		t.Log(sequence)
		for _, name := range strings.Fields(sequence) {
			s.at(0)
			pushes[name]()
		}
		s.at(1)
		s.balanced()
		if want == nil {
			want = s.parameters()
		} else if !slices.Equal(s.parameters(), want) {
			t.Errorf("%q gives other parameters than separate pushes", sequence)
		}
	}
	return want
}

func TestMalformedBundles(t *testing.T) {
	for _, c := range []struct {
		bundle   int
		encoding wire.Encoding
		payload  []byte
		want     wire.Code
	}{
		{0, wire.InBundle, nil, wire.ErrBadEncoding},
		{0, wire.BundleMean, make([]byte, 32), wire.ErrBadEncoding},
		{2, wire.BundleMeanBF16, make([]byte, 16), wire.ErrBadEncoding},
		{2, wire.InBundle, make([]byte, 32), wire.ErrBadShape},
		{2, wire.BundleMean, make([]byte, 28), wire.ErrBadShape},
		{2, wire.BundleMean, slices.Repeat([]byte{0xff}, 32), wire.ErrNotFinite},
	} {
		cfg := sgdJob(t, 2, 10)
		cfg.Bundle = c.bundle
		s := newStory(t, cfg, 1)
		h := s.messages(s.contribute(0, 0))[0].h
		h.Role, h.Encoding, h.CRC = role.Grad, c.encoding, wire.Checksum(c.payload)
		if s.send(0, h, c.payload); s.last().Code != c.want {
			t.Errorf("%+v: got %v", c, s.last().Code)
		}
	}
}
