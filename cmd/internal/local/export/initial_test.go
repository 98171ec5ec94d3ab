package export

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/comm/wire"
	"tributary/internal/core/snapshot"
	"tributary/internal/test/bubble"
)

// Two steps, an export with state, and two steps of a new job give the same model as four steps.
func TestJobContinuesFromExportedState(t *testing.T) {
	for _, sets := range [][]string{
		{"optimizer.rule=adam", "embeddings={user: {dim: 2, rule: adagrad}}"},
		{"optimizer.rule=adafactor"},
		{"optimizer.rule=schedule_free_adamw"},
	} {
		bubble.Test(t, func(t *testing.T) {
			whole := finishJob(t, "", sets...).export(t, Options{})
			half := finishJob(t, "", append(sets, "steps=2")...).export(t, Options{State: true})
			rest := finishJob(t, half.path, append(sets, "steps=2", "shards=3", "optimizer.updates=2")...)
			got := rest.export(t, Options{State: true})
			if got.Digest != whole.Digest || half.Digest == whole.Digest || got.Meta[metaUpdates] != "4" {
				t.Errorf("%v: got %s after %s updates, want %s", sets, got.Digest, got.Meta[metaUpdates], whole.Digest)
			}
		})
	}
}

// rowsFile writes a model file that has only the table user.
func rowsFile(t *testing.T, ids []int64, rows []float32) string {
	data, _, err := checkpoint.SafetensorsHeaderOf([]checkpoint.Tensor{
		{Name: "user.ids", Type: "I64", Shape: []int{len(ids)}},
		{Name: "user.rows", Type: "F32", Shape: []int{len(ids), len(rows) / len(ids)}},
	}, nil)
	noError(t, err)
	data, err = binary.Append(data, le, ids)
	path := filepath.Join(t.TempDir(), "rows.safetensors")
	noError(t, errors.Join(err, os.WriteFile(path, append(data, wire.Bytes32(rows)...), 0o600)))
	return path
}

func TestInitialFileIsCheckedAgainstTheJob(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		j := finishJob(t, "", userTable, "optimizer.rule=adam")
		state := j.export(t, Options{State: true}).path
		for _, c := range []struct{ path, set, refusal, note string }{
			{path: state, note: "set optimizer.updates to 4"},
			{path: state, set: "embeddings.item={dim: 1}", note: "table item starts empty"},
			{path: rowsFile(t, []int64{1}, []float32{1, 2}), note: "start from the seed"},
			{path: state, set: "optimizer.rule=sgd", refusal: "optimizer adam, and the job has sgd"},
			{path: state, set: "embeddings.user.rule=adagrad", refusal: "optimizer sgd, and the job has adagrad"},
			{path: state, set: "embeddings.user.dim=3", refusal: "of [9 3]"},
			{path: state, set: "model.tensors=[{name: w, shape: [5, 7]}]", refusal: "want F32 of [5 7]"},
			{path: j.export(t, Options{Since: new(uint64(2))}).path, refusal: "give a whole export"},
			{path: rowsFile(t, []int64{7, 7}, make([]float32, 4)), refusal: "both have the id 7"},
			{path: rowsFile(t, []int64{7}, []float32{0, float32(math.Inf(1))}), refusal: "has the value +Inf"},
		} {
			var files Initial
			var first admin.First
			_, p := compileDense(t, userTable, "optimizer.rule=adam", cmp.Or(c.set, "steps=4"))
			err := addFileTo(&files, &first, p, c.path)
			for chunk := 0; err == nil && chunk < p.Layout.Chunks(); chunk++ {
				err = first.Rows(chunk, func(*snapshot.Section) error { return nil })
			}
			files.Close()
			if c.refusal != "" {
				wantRefusal(t, err, c.refusal)
			} else if err != nil || !strings.Contains(fmt.Sprint(files.Notes), c.note) {
				t.Errorf("got %q and %v, want the note %q", files.Notes, err, c.note)
			}
		}
	})
}
