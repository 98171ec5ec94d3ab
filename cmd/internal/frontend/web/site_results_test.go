package web

import (
	"encoding/json"
	"fmt"
	"testing"

	"tributary/cmd/internal/local/rundir"
)

// A viewer gets the table when it has changed, and the table forgets the rounds that a resume has undone.
func TestSiteResultsFollowAResume(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, rundir.JobFile, "federated: {clients: 2, rounds: 3}")
	line := func(round, client int) string {
		return fmt.Sprintf(`{"round":%d,"clients":[{"client":%d,"outcome":"counted"},{"client":%d,"outcome":"too late"}],`+
			`"client_evaluations":[{"client":%[2]d,"examples":7,"loss":0.5,"metrics":{"m%[2]d":9}}]}`+"\n", round, client, 1-client)
	}
	r, viewer := newRun(&Server{}, &folder{root: dir, dir: "."}, ""), &seen{}
	for _, step := range [][2]string{
		{line(1, 0) + line(2, 1), `{"clients":2,"metrics":["m0","m1"],"rows":[{"rounds":1,"last_round":1,"evaluation":[1,7,0.5,9,null]},{"rounds":1,"last_round":2,"evaluation":[2,7,0.5,null,9]}]}`},
		{line(1, 0) + line(2, 1), "null"},
		{line(1, 0) + line(2, 0), `{"clients":2,"metrics":["m0"],"rows":[{"rounds":2,"last_round":2,"evaluation":[2,7,0.5,9]},{"rounds":0}]}`},
	} {
		write(t, dir, rundir.RoundsFile, step[0])
		r.readFolder(false)
		m, _ := r.message(viewer)
		if got, _ := json.Marshal(m.Results); string(got) != step[1] {
			t.Errorf("got %s, want %s", got, step[1])
		}
	}
}
