package training

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"tributary/job"
	"tributary/layout"
)

// A job with the encoding native rounds the parameters that its record lists as bfloat16. A script with other types
// amends that list if it can. Otherwise its worker pulls float32, so that no wider tensor gets rounded values.
//
// A chunk that holds only bfloat16 parameters is narrow, and only narrow chunks travel as bfloat16: pulled parameters
// if the servers' rounded copies fit into memory_budget, and a rank's gradient if that changes no value. A bundle's
// mean is rounded once for every bfloat16 parameter, also in a mixed chunk, and with round_aggregate so is the
// aggregate, before clipping. Buffers, the mean of a bundle's part, checkpoints and exports are never rounded. Neither
// is a parameter whose grad_dtype was made wider before wrap.
//
// --machines sets round_aggregate for a new job if three or more machines train, or two with bundles, unless its rule
// is external or a server has release 0.8.0. A stored job keeps its value until a script's settings change it. Jobs
// with DiLoCo, rounds, tables or estimated gradients refuse native, and so do rules whose workers compute with the
// parameters.

// bfloat16In returns the indexes of the parameters that the script holds in bfloat16.
func (q *Description) bfloat16In(tensors []layout.Tensor) (indexes []int) {
	named := map[string]bool{}
	for _, name := range q.BFloat16 {
		named[strings.ReplaceAll(name, compiled, "")] = true
	}
	for i, t := range tensors {
		if !t.Buffer && named[strings.ReplaceAll(t.Name, compiled, "")] {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// addTypes returns the edit of rec with the script's types, if the job uses them and has others.
func (q *Description) addTypes(e edit, rec *job.Record) edit {
	e.retypes = !slices.Equal(q.bfloat16In(rec.Tensors), rec.BFloat16) && rec.Spec.With(e.changes).Encoding.IsNative()
	return e
}

// followTypes makes the worker pull float32 if the job would round a parameter that is not bfloat16 in the script.
func (l *loop) followTypes(ctx context.Context, q *Description) error {
	p, own := l.worker.Plan(), q.bfloat16In(l.record.Tensors)
	for i, t := range p.Layout.Tensors {
		if _, found := slices.BinarySearch(own, i); !found && t.Len > 0 && p.Native.Covers(layout.Range{Lo: t.Offset, Hi: t.Offset + t.Len}) {
			return l.pullFloat32(ctx, t.Name+" has another type in this process", "give all processes the same types")
		}
	}
	return nil
}

type convertedRequest struct {
	Name string `json:"name"` // of the parameter
}

// converted handles the parent's notice that its parameter q.Name is no longer bfloat16.
func (l *loop) converted(ctx context.Context, q *convertedRequest) error {
	if !l.record.Spec.Encoding.IsNative() {
		return nil
	}
	return l.pullFloat32(ctx, "the script has converted "+q.Name, "convert the model before you make the optimizer")
}

// pullFloat32 switches the worker to unrounded parameters, and says why and what to do.
func (l *loop) pullFloat32(ctx context.Context, why, remedy string) error {
	effect := "this worker pulls float32, which is slower"
	if l.pipe.Native.Aggregates {
		effect += ", and the mean gradient is still rounded"
	} else if l.record.Spec.HasBundles() && l.pipe.Native.Pushes {
		effect += ", and the mean gradient of a bundle is still rounded"
	}
	l.Conn.Warn(fmt.Sprintf(`job %q sends parameters as bfloat16, and %s, so %s: %s, or pass settings={"encoding": "f32"}`,
		l.record.Name, why, effect, remedy))
	l.format = nil
	return l.worker.PullFloat32(ctx)
}
