package plan

import (
	"strings"
	"testing"

	"tributary/job"
)

func TestExplainSaysHowToGetReplicas(t *testing.T) {
	for replicas, want := range map[int][]string{
		1: {"none; replicas: 2 adds them", "fewer than three servers"},
		2: {"each shard has one on another server"},
	} {
		p := compile(t, tensorsJob(func(s *job.Spec) { s.Servers, s.Replicas = 2, replicas }))
		p.launched = true
		for _, text := range want {
			if got := p.Explain(); !strings.Contains(got, text) {
				t.Errorf("with replicas: %d, the explanation lacks %q:\n%s", replicas, text, got)
			}
		}
	}
}
