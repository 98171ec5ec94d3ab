package export

import (
	"io"

	"tributary/checkpoint"
	"tributary/comm/wire"
	"tributary/layout"
	"tributary/optim"
	"tributary/table"
)

// metaRule is the key of the metadata that name the rule of a file's optimizer state.
const metaRule = "optimizer"

// stateName returns the name of the tensor with a slot of the optimizer's state for a tensor or a table.
func stateName(of, slot string) string { return of + ".optimizer." + slot }

// smallState describes a slot that has no value per parameter. Checkpoints and model files hold it as float64.
type smallState struct {
	section, tensor string
	len             int
}

// smallStates lists the slots of a rule that belong to the model, and to the rows, columns or whole of each tensor.
func smallStates(rule *optim.Spec, tensors []layout.Tensor) (all []smallState) {
	for _, slot := range rule.Slots {
		if slot.Class == optim.Model {
			all = append(all, smallState{"model/" + slot.Name, stateName("tributary", slot.Name), 1})
			continue
		}
		for i := range tensors {
			t := &tensors[i]
			if in := slot.In(t); in != nil && in.Class.Values(t) > 0 {
				all = append(all, smallState{"tensor/" + t.Name + "/" + slot.Name, stateName(t.Name, slot.Name), in.Class.Values(t)})
			}
		}
	}
	return all
}

// state returns the tensors with the optimizer's state for the dense parameters, and describes them in meta.
func (s *sections) state(meta map[string]string) (all []tensor) {
	rule, tensors := s.c.Plan.Rule.Spec(), table.Unpadded(s.c.Plan.Layout.Tensors)
	meta[metaRule] = rule.Name
	for i := range tensors {
		t := &tensors[i]
		if s.served(t) != paramsSection {
			all = append(all, s.dense(stateName(t.Name, paramsSection), paramsSection, t))
		}
		for _, slot := range rule.Slots {
			if perParameter(&slot, t) {
				all = append(all, s.dense(stateName(t.Name, slot.Name), "slot/"+slot.Name, t))
			}
		}
	}
	for _, small := range smallStates(rule, tensors) {
		all = append(all, tensor{Tensor: checkpoint.Tensor{Name: small.tensor, Type: "F64", Shape: []int{small.len}}, write: func(w io.Writer) error {
			places := s.byName[small.section] // Every shard that holds a part of the tensor has all values.
			if len(places) == 0 {
				return s.lacks(small.section, small.tensor)
			}
			x, err := s.c.Section(s.ctx, places[0].file, places[0].entry, nil)
			if err == nil && len(x.F64) != small.len {
				err = s.lacks(small.section, small.tensor)
			}
			if err == nil {
				_, err = w.Write(wire.Bytes64(x.F64))
			}
			return err
		}})
	}
	return all
}
