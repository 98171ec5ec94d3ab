package watchdog

import (
	"fmt"
	"strings"
	"testing"
)

func TestPlaceIsThatOfTheScriptsTrainingThread(t *testing.T) {
	const dump = `Current thread 0x0a (most recent call first):
  File "/x/tributary/_base/watchdog.py", line 9 in _serve

Thread 0x0b (most recent call first):
  File "/home/upload.py", line %[1]d in run

Thread 0x0c (most recent call first):
  File "/usr/lib/python3.11/multiprocessing/queues.py", line %[1]d in get
  File "/usr/lib/python3.11/site-packages/torch/utils/data/dataloader.py", line %[1]d in __next__
  File "/usr/lib/python3.11/site-packages/mine/train.py", line %[2]d in <module>
`
	stacks, place := parseStacks(fmt.Sprintf(dump, 1, 20), "0x0c")
	if !strings.HasPrefix(stacks, "The training thread") || !strings.Contains(stacks, "upload.py") || strings.Contains(stacks, "_serve") {
		t.Errorf("got\n%s", stacks)
	}
	_, same := parseStacks(fmt.Sprintf(dump, 2, 20), "0x0c")
	_, other := parseStacks(fmt.Sprintf(dump, 1, 21), "0x0c")
	if same != place || other == place {
		t.Errorf("got the places %q, %q and %q", place, same, other)
	}
}
