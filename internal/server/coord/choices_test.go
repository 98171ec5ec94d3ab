package coord

import (
	"slices"
	"testing"
	"time"

	"tributary/internal/server/roster"
)

func TestLostCheckpointIsNotOffered(t *testing.T) {
	o := running(t, nil)
	o.saved(10)
	o.saved(20)
	for want, held := range map[string]roster.Files{
		"20, 10 or start": slices.Concat(files(10, 0, 1), files(20, 0, 1)),
		"20 or start":     slices.Concat(files(10, 0), files(20, 0, 1)),
	} {
		o.serve(time.Second, roster.Beat{Server: ps1, Files: held}, roster.Beat{Server: ps2})
		if _, err := o.c.RequestResume("15", o.now); err == nil || err.Error() != "no checkpoint at step 15: resume --from "+want {
			t.Errorf("got %v, want the choices %s", err, want)
		}
	}
}
