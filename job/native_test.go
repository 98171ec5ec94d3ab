package job

import (
	"encoding/json"
	"strings"
	"testing"

	"tributary/layout"
)

func TestNativeEncodingIsStored(t *testing.T) {
	for text, want := range map[string]Encoding{
		`"native"`:                       {Push: Native, Pull: Native},
		`"bf16"`:                         {Push: BF16, Pull: F32},
		`{"push":"native","pull":"f32"}`: {Push: Native, Pull: F32},
	} {
		var got Encoding
		err := json.Unmarshal([]byte(text), &got)
		if written, _ := json.Marshal(want); err != nil || got != want || string(written) != text {
			t.Errorf("%s is read as %+v and written as %s: %v", text, got, written, err)
		}
	}
}

func TestWhichJobsTakeNative(t *testing.T) {
	for why, change := range map[string]func(*Spec){
		"":                 func(s *Spec) { s.Optimizer.Rule, s.Optimizer.Hyper, s.Ranks, s.Bundle = "external", nil, 8, 2 },
		"built-in model":   func(s *Spec) { s.Model, s.Data = Default().Model, Default().Data },
		"rounds":           func(s *Spec) { s.DiLoCo.Fragments = 2 },
		"embedding tables": func(s *Spec) { s.Embeddings = map[string]Embedding{"user": {Dim: 2}} },
	} {
		s := Default()
		s.Model = Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{64}}}}
		s.Data, s.Encoding = Data{Name: "none"}, Encoding{Push: Native, Pull: Native}
		change(s)
		if err := s.Validate(); (err == nil) != (why == "") || err != nil && !strings.Contains(err.Error(), why) {
			t.Errorf("got %v, want %q", err, why)
		}
	}
}
