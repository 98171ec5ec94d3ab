package export

import (
	"encoding/json"
	"hash/crc32"
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/test/bubble"
)

func TestExportHasRowsInOrderOfIDs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		j := finishJob(t, "", userTable)
		f := j.export(t, Options{Meta: map[string]string{"note": "ours"}})
		wantTensor(t, f, "user.ids", []int64{-4, -3, -2, -1, 0, 1, 2, 3, 4})
		wantTensor(t, f, "user.rows", []float32{1, -4, 1, -3, 1, -2, 1, -1, 4, 0, 1, 1, 1, 2, 1, 3, 1, 4})
		wantTensor(t, f, "w", j.params[:35])
		if !slices.Equal(f.Rows, []int64{9}) || f.Meta["step"] != "4" || f.Meta["note"] != "ours" {
			t.Errorf("%v rows, with the metadata %v", f.Rows, f.Meta)
		}
		if f.Has("user.since") || f.Has("user.last_steps") || f.Meta["history"] != "" {
			t.Error("a whole export is marked as a partial one")
		}
	})
}

func TestSinceSelectsRowsOfLaterSteps(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		j := finishJob(t, "", userTable, "embeddings.user.expire=100")
		for _, c := range []struct {
			since      uint64
			ids, steps []int64
		}{
			{0, []int64{-4, -3, -2, -1, 0, 1, 2, 3, 4}, []int64{4, 3, 2, 1, 4, 1, 2, 3, 4}},
			{2, []int64{-4, -3, 0, 3, 4}, []int64{4, 3, 4, 3, 4}},
			{3, []int64{-4, 0, 4}, []int64{4, 4, 4}},
			{4, nil, nil},
		} {
			f := j.export(t, Options{Since: &c.since})
			wantTensor(t, f, "user.ids", c.ids)
			wantTensor(t, f, "user.last_steps", c.steps)
			wantTensor(t, f, "user.since", []int64{int64(c.since)})
			var unchanged map[int64]uint32
			noError(t, json.Unmarshal([]byte(f.Meta["user.unchanged"]), &unchanged))
			if (len(unchanged) == 0) != (c.since == 0) || f.Meta["history"] == "" || f.Meta["user.expire"] != "100" {
				t.Errorf("since %d: the metadata are %v", c.since, f.Meta)
			}
			for id, sum := range unchanged {
				row := []float32{1, float32(id)}
				if id == 0 {
					row[0] = 4
				}
				if slices.Contains(c.ids, id) || sum != crc32.ChecksumIEEE(wire.Bytes32(row)) {
					t.Errorf("since %d: row %d is listed as unchanged, with the checksum %x", c.since, id, sum)
				}
			}
		}
	})
}

func TestSinceAtAnUnevenCheckpoint(t *testing.T) {
	for expire, ids := range map[string][]int64{"0": {-4, 0, 4}, "2": {-4, -3, 0, 3, 4}} {
		bubble.Test(t, func(t *testing.T) {
			j := finishJob(t, "", userTable, "embeddings.user.expire="+expire)
			j.State.Uneven = []ledger.Uneven{{Cut: j.State.Newest(), Behind: 1}}
			since := uint64(3)
			f := j.export(t, Options{Since: &since})
			wantTensor(t, f, "user.ids", ids)
			if _, complete := f.Meta["user.complete"]; complete != (expire != "0") || f.Meta["step"] != "3" {
				t.Errorf("expire %s: the metadata are %v", expire, f.Meta)
			}
		})
	}
}
