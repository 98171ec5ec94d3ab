package worker

import (
	"strings"
	"testing"

	"tributary/job"
)

func TestCheckCommand(t *testing.T) {
	for _, c := range []struct{ job, worker, want string }{
		{"", "", ""},
		{"python train.py", "/usr/bin/python3 train.py", ""},
		{"python train.py", "", "add -- python train.py"},
		{"python train.py", "python other.py", "not python '…"},
		{"python train.py --api-key …", "python train.py --api-key renewed", ""},
		{"python train.py --api-key …", "", "in place of each …"},
		{"./train", "./other", "not ./other"},
		{"", "python train.py", "leave out -- python train.py"},
	} {
		s := job.Default()
		s.Search.Command = strings.Fields(c.job)
		if err := CheckCommand(s, strings.Fields(c.worker)); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("job %q, worker %q: %v, want %q", c.job, c.worker, err, c.want)
		}
	}
}
