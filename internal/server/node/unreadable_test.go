package node

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/internal/client"
	"tributary/internal/core/watch"
)

// Decisions that cannot be read stop a job. The status names it, and the command that lets
// the job go on without it.
func TestUnreadableDecision(t *testing.T) {
	h := &hall{t: t, dial: comm.NewMemory().Connect, auth: authority.NewMemory(nil), dir: t.TempDir()}
	n, stop := h.start("ps-1")
	h.submit("torn", 5)
	if err := h.train("w1"); !errors.Is(err, client.ErrDone) {
		t.Fatal(err)
	}
	model := h.model()
	stop()
	key := admin.RecordKey("torn")
	e, err := h.auth.Get(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := h.auth.CAS(t.Context(), authority.Op{Key: key, Value: []byte("{"), Expect: e.Revision}); err != nil {
		t.Fatal(err)
	}
	n, stop = h.start("ps-1")
	defer stop()
	var w *watch.Wait
	h.await("the status names the record", func() bool { w = h.status(n).WaitingFor; return w != nil && strings.Contains(w.Text, key) })
	if w.Command != "tributary resume torn" {
		t.Errorf("the command is %q", w.Command)
	}
	if _, err := n.resume([]byte("torn")); err != nil {
		t.Fatal(err)
	}
	h.await("the job finishes again", func() bool { return h.status(n).State == watch.Finished })
	if got := h.model(); !slices.Equal(got.Params, model.Params) {
		t.Error("it finished with another model")
	}
}
