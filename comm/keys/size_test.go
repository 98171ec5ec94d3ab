package keys_test

import (
	"fmt"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"tributary/comm"
	"tributary/comm/keys"
	"tributary/comm/wire"
)

func TestTooManyJobs(t *testing.T) {
	f, b := single(t)
	var jobs []string
	for i := range 100 {
		jobs = append(jobs, fmt.Sprintf("resnet50-sweep-%03d", i))
	}
	dir := filepath.Dir(must(f.Add(keys.Party{Name: "old"})).Path)
	before := contents(t, dir)
	_, err := f.Renew(keys.Party{Name: "old", Jobs: jobs})
	wantError(t, err, "of the 100 jobs of old fit")
	_, err = f.Add(keys.Party{Name: "sweep", Pool: true, Jobs: jobs})
	if !reflect.DeepEqual(contents(t, dir), before) {
		t.Error("a refusal has changed the folder")
	}

	fit := 0
	if fmt.Sscanf(fmt.Sprint(err), "only the first %d", &fit); fit < 90 {
		t.Fatalf("Add = %v, but brokers admit 90 jobs", err)
	}
	_, err = f.Add(keys.Party{Name: "sweep", Pool: true, Jobs: jobs[:fit+1]})
	wantError(t, err, "divide the jobs")
	file := must(f.Add(keys.Party{Name: "sweep", Pool: true, Jobs: jobs[:fit]}))
	longest := strings.Repeat("w", wire.MaxTokenBytes) + " control"
	conn := must(comm.DialNATS(t.Context(), comm.Options{URL: b.URL(), Creds: file.Path, Name: longest, Wait: patience}))
	noError(t, conn.Close())
}
