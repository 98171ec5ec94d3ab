package training

import (
	"strings"
	"testing"

	"tributary/job"
)

func TestOlderServerGetsNoBaseToStore(t *testing.T) {
	base := describedBase{Digest: "1", Tensors: []job.BaseTensor{{Name: "codes", Type: "I32", Shape: []int{2, 2}, Bytes: 16}}, Values: true}
	for format, stores := range map[int]bool{12: false, job.MaxFormat(): true} {
		servers, warning := fourServers(0), ""
		servers[2].Format = format
		_, spec := describing(t, "")
		rec := servers.withBase(job.NewRecord(spec, nil), base, func(text string) { warning = text })
		if (rec.Base.StoredBytes() > 0) != stores || (rec.FrozenTensors == 0) != stores || strings.Contains(warning, "m2 is older") == stores {
			t.Errorf("format %d: the record has %+v and %d frozen tensors, with the warning %q", format, rec.Base, rec.FrozenTensors, warning)
		}
	}
}
