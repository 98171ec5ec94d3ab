package export

import (
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/test/bubble"
)

func TestExportEqualsWhatShardsServe(t *testing.T) {
	for _, rule := range []string{"adam", "schedule_free_adamw"} {
		bubble.Test(t, func(t *testing.T) {
			j := finishJob(t, "", "optimizer.rule="+rule)
			params, err := Params(t.Context(), j.Checkpoint)
			if err != nil || !slices.Equal(params, j.params) {
				t.Errorf("%s: got %v and %v, want %v", rule, params, err, j.params)
			}
			f := j.export(t, Options{State: true})
			wantTensor(t, f, "w", j.params[:35])
			wantTensor(t, f, "b", j.params[35:])
			if want := fmt.Sprintf("%x", sha256.Sum256(wire.Bytes32(j.params))); f.Digest != want {
				t.Errorf("%s: the digest is %s, want %s", rule, f.Digest, want)
			}
		})
	}
}

func TestMissingSectionsFailTheExport(t *testing.T) {
	for _, sets := range [][]string{nil, {userTable}} {
		bubble.Test(t, func(t *testing.T) {
			j := finishJob(t, "", sets...)
			for k, file := range j.Files {
				j.Files[k].Sections = nil
				_, err := Model(t.Context(), j.Checkpoint, io.Discard, Options{})
				wantRefusal(t, err, "the checkpoint at step 4 lacks the section")
				j.Files[k] = file
			}
		})
	}
}
