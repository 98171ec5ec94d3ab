package job

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"tributary/layout"
)

func TestRecordOfTheMostTensors(t *testing.T) {
	s := Default()
	s.Name, s.Data.Name, s.Model = "experts", "none", Model{Kind: "tensors"}
	s.Optimizer.Groups = []Group{{}}
	for i := range layout.MaxTensors {
		name := fmt.Sprintf("base_model.model.language_model.layers.%d.mlp.experts.%d.gate_proj.lora_%c.default.weight", i/512, i/2%256, 'A'+i%2)
		s.Model.Tensors = append(s.Model.Tensors, layout.Tensor{Name: name, Shape: []int{16, 2048}, Group: i % 2})
	}
	b, err := NewRecord(s, nil).Encode()
	if err != nil || len(b) > 1<<20 {
		t.Fatalf("%d bytes, want what a broker takes by default: %v", len(b), err)
	}
	if r, err := DecodeRecord(b); err != nil || !reflect.DeepEqual(r.Spec.Model, s.Model) || !reflect.DeepEqual(r.Tensors, s.Model.Tensors) {
		t.Errorf("the decoded record has other tensors: %v", err)
	}
}

func TestBadDeflatedRecords(t *testing.T) {
	endless, err := deflate("a", []byte(`{"name":"a","spec":{"name":"a"}}`+strings.Repeat(" ", maxInflatedBytes)))
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range [][]byte{endless, []byte(`{"name":"a","deflated":"AAAA"}`), []byte(`{"name":"a","deflated":""}`)} {
		if _, err := DecodeRecord(b); !errors.Is(err, ErrRecord) {
			t.Errorf("%.40s: %v", b, err)
		}
	}
}

func TestTensorsCannotBeAmended(t *testing.T) {
	s := Default()
	s.Model = Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{2}}}}
	if err := s.CheckAmendment(s.With(nil)); err != nil {
		t.Fatal(err)
	}
	to := s.With(nil)
	to.Model.Tensors[0].Group = 1
	if err := s.CheckAmendment(to); err == nil || !strings.HasPrefix(err.Error(), "model: ") {
		t.Errorf("a tensor moves to another group: %v", err)
	}
}
