package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"tributary/cluster/admin"
	"tributary/internal/core/watch"
)

// TestFirstCause: servers and the broker stop to answer, one after the other, and none of
// them dies: only their silence tells. Each is named within three seconds or so, and in
// between never a worker, though all of them stand still.
func TestFirstCause(t *testing.T) {
	t.Parallel()
	r := newRig(t, smallJob(t, "name=first", "steps=1000000", "workers=2", "on_loss=wait", "timeouts.worker=2s", "optimizer.schedule={kind: constant}"))
	r.workers()
	r.atStep(20)
	look := &admin.StatusPoller{NATS: r.nats, Job: r.rec}
	other := "ps-1"
	if r.rec.Coordinator == other {
		other = "ps-2"
	}
	fine := func() {
		t.Helper()
		var s watch.Status
		await(t, patience, func() string { return s.Verdict().Text }, func() bool {
			s = look.Status(t.Context())
			return s.Verdict().Level != watch.Stuck && s.Age < 1
		})
	}
	kinds := map[string]watch.Kind{other: watch.ForServer, r.rec.Coordinator: watch.ForCoordinator}
	for _, name := range []string{other, r.rec.Coordinator} { // the other one takes over from a silent coordinator
		kind := kinds[name]
		fine()
		r.procs[name].signal(syscall.SIGSTOP)
		begin := time.Now()
		await(t, patience, say("nobody says that "+name+" is silent"), func() bool {
			s := look.Status(t.Context())
			v := s.Verdict()
			if v.Level != watch.Stuck {
				return false
			}
			if w := s.WaitingFor; w.Kind != kind && w.Kind != watch.ForServer /* another one coordinates by now */ || !slices.Equal(w.Names, []string{name}) {
				t.Errorf("%s is silent, and it says %+v", name, w)
			}
			t.Logf("after %v: %s", time.Since(begin).Round(time.Millisecond), v.Text)
			return true
		})
		r.procs[name].signal(syscall.SIGCONT)
	}
	fine()

	// What was before outlives the coordinator and its disk.
	r.until("a checkpoint is recorded", func(s *watch.Status) bool { return s.Checkpoint > 0 })
	r.procs[r.rec.Coordinator].kill()
	r.procs[r.rec.Coordinator].exits(patience)
	closed(t, os.RemoveAll(filepath.Join(r.dir, r.rec.Coordinator, r.spec.Name, watch.EventsFile)))
	r.server(r.rec.Coordinator)
	var news watch.News
	await(t, patience, func() string { return fmt.Sprintf("%+v", news.Events) }, func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // a question may come too early, and is lost
		defer cancel()
		var err error
		news, err = admin.HistoryOf(ctx, r.nats, r.rec, watch.Mark{})
		return err == nil && slices.ContainsFunc(news.Events, func(e watch.Event) bool {
			return e.Kind == watch.Rollback && strings.Contains(e.Text, r.rec.Coordinator+" restarted")
		})
	})
	if news.Events[0].Kind != watch.Start {
		t.Errorf("the first event is %+v", news.Events[0])
	}
	if i := slices.IndexFunc(news.Patches, func(p watch.Patch) bool { return p.Curve == "loss" }); i < 0 || news.Patches[i].Stretches[0].From > 1 {
		t.Errorf("curves begin with %+v", news.Patches)
	}

	fine()
	r.broker.kill()
	await(t, patience, say("the broker is not named"), func() bool {
		s := look.Status(t.Context())
		return s.WaitingFor != nil && s.WaitingFor.Kind == watch.ForBroker && s.Verdict().Level == watch.Stuck
	})
}
