package export

import (
	"cmp"
	"io"
	"strconv"

	"tributary/checkpoint"
	"tributary/comm/wire"
	"tributary/internal/core/snapshot"
	"tributary/internal/core/table"
	"tributary/layout"
	"tributary/optim"
)

// These are the metadata keys of a file with optimizer state: the optimizer's rule, and how many updates it has made.
const (
	metaRule    = "optimizer"
	metaUpdates = "optimizer.updates"
)

// stateName returns the name under which a model file stores one optimizer slot of the named tensor or table.
func stateName(of, slot string) string { return of + ".optimizer." + slot }

// smallState describes optimizer state with fewer values than one per parameter, such as one value per row. It holds
// the state's names in a checkpoint (section) and in a model file (tensor), and its number of float64 values.
type smallState struct {
	section, tensor string
	len             int
}

// smallStates lists the rule's slots that have one value for the whole model, or one per tensor, row or column.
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

// updates returns the number of updates that the job has applied up to the checkpoint.
func (s *sections) updates() (uint64, error) {
	applied := s.requestSmall(snapshot.Applied)
	if applied == nil {
		return s.c.Step() * s.updatesPerStep(), nil
	}
	x, err := applied.Wait() // The ranks of an asynchronous job may be at different steps.
	if err != nil || len(x.F64) == 0 {
		return 0, cmp.Or(err, s.lacks(snapshot.Applied, s.c.Record.Name))
	}
	return uint64(x.F64[0]), nil
}

// state returns the tensors with the optimizer's state for the dense parameters, and describes them in meta.
func (s *sections) state(meta map[string]string, updates uint64) (all []tensor) {
	rule, tensors := s.c.Plan.Rule.Spec(), table.Unpadded(s.c.Plan.Layout.Tensors)
	meta[metaRule], meta[metaUpdates] = rule.Name, strconv.FormatUint(s.c.Record.Spec.Optimizer.Updates+updates, 10)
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
		pending := s.requestSmall(small.section)
		all = append(all, tensor{Tensor: checkpoint.Tensor{Name: small.tensor, Type: "F64", Shape: []int{small.len}}, write: func(w io.Writer) error {
			if pending == nil {
				return s.lacks(small.section, small.tensor)
			}
			x, err := pending.Wait()
			pending = nil // This frees the section.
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
