package ctl

import (
	"encoding/json"
	"testing"

	"tributary/watch"
)

// Programs read how long a job waits where it stood in commit 84be7ef, too.
func TestWaitingSeconds(t *testing.T) {
	b, err := json.Marshal(statusJSON(watch.Status{Job: "a", WaitingFor: &watch.Wait{Seconds: 1.5}}))
	if err != nil {
		t.Fatal(err)
	}
	var s struct {
		Job     string
		Waiting float64 `json:"waiting_seconds"`
		For     struct {
			Seconds float64
		} `json:"waiting_for"`
	}
	if err := json.Unmarshal(b, &s); err != nil || s.Job != "a" || s.Waiting != 1.5 || s.For.Seconds != 1.5 {
		t.Errorf("%s reads as %+v, %v", b, s, err)
	}
}
