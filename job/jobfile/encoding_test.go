package jobfile

import (
	"encoding/json"
	"strings"
	"testing"

	"tributary/job"
)

// One word names the encoding of pushes, a section that of each direction. Both are read
// back as they were written, and the word stays a word in JSON: checkpoints name their job by it.
func TestEncoding(t *testing.T) {
	for text, want := range map[string]struct {
		job.Encoding
		json string
	}{
		"{}":                                 {job.Encoding{Push: job.F32, Pull: job.F32}, `"f32"`},
		"encoding: bf16":                     {job.Encoding{Push: job.BF16, Pull: job.F32}, `"bf16"`},
		"encoding: {push: int8, pull: bf16}": {job.Encoding{Push: job.Int8, Pull: job.BF16}, `{"push":"int8","pull":"bf16"}`},
		"encoding: {pull: f16}":              {job.Encoding{Push: job.F32, Pull: job.F16}, `{"push":"f32","pull":"f16"}`},
		"encoding: {push: topk, keep: 0.05}": {job.Encoding{Push: job.TopK, Pull: job.F32, Keep: 0.05}, `{"push":"topk","pull":"f32","keep":0.05}`},
	} {
		s, err := Parse([]byte(text))
		if err != nil || s.Encoding != want.Encoding {
			t.Errorf("%s: %+v, %v", text, s.Encoding, err)
			continue
		}
		b, err := json.Marshal(s.Encoding)
		var back job.Encoding
		if err != nil || string(b) != want.json || json.Unmarshal(b, &back) != nil || back != s.Encoding {
			t.Errorf("%s: JSON %s, read back %+v, %v", text, b, back, err)
		}
		b, err = Marshal(s)
		if again, err2 := Parse(b); err != nil || err2 != nil || again.Encoding != s.Encoding {
			t.Errorf("%s: written as %s: %v, %v", text, b, err, err2)
		}
	}
	s := job.Default()
	for _, set := range []string{"encoding={push: int8, pull: bf16}", "encoding.pull=f16"} {
		if err := Set(s, set); err != nil {
			t.Fatal(err)
		}
	}
	if want := (job.Encoding{Push: job.Int8, Pull: job.F16}); s.Encoding != want {
		t.Errorf("set to %+v", s.Encoding)
	}
	if err := Set(s, "encoding=bf16"); err != nil || s.Encoding != (job.Encoding{Push: job.BF16, Pull: job.F32}) {
		t.Errorf("a word leaves %+v, %v", s.Encoding, err)
	}
}

// What cannot go together is refused, with the field and the reason.
func TestEncodingRefused(t *testing.T) {
	for text, want := range map[string]string{
		"encoding: int3":                                    `encoding.push`,
		"encoding: {pull: int8}":                            "encoding.pull",
		"encoding: {push: int8, keep: 0.5}":                 "encoding.keep: has no meaning for int8",
		"encoding: {push: topk, keep: 2}":                   "encoding.keep: got 2",
		"encoding: {push: topk, keep: .nan}":                "encoding.keep",
		"encoding: topk\nstaleness: -1":                     "counted twice",
		"encoding: sign\noptimizer: {rule: sam}":            "more than one gradient",
		"encoding: sign\noptimizer: {rule: sophia_g}":       "more than one gradient",
		"encoding: sign\nfederated: {clients: 4}":           "no memory of earlier rounds",
		"encoding: int8\nmodel: {kind: sparse}":             "name the rows",
		"encoding: f16\ndecentralized: {topology: ring}":    "no server",
		"encoding: [int8, bf16]":                            "encoding",
		"encoding: {push: int8, pull: bf16, both: nothing}": "no such field",
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}
