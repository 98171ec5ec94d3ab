package web

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"time"
)

const (
	// every is the interval between updates about a live run.
	every = 500 * time.Millisecond
	// stillEvery is the interval between keep-alive messages while there is no new data.
	stillEvery = 2 * time.Second
	// sendFor is how long a viewer may take to receive a message before it is disconnected. Messages are not queued:
	// each one contains everything that the viewer has not received yet.
	sendFor = 10 * time.Second
	// maxViewers limits the number of streams, and thereby the memory of messages in flight.
	maxViewers = 256
	// maxCompared is the maximum number of runs and groups that a page compares.
	maxCompared = 8
)

// serveStream streams updates about runs or the cluster to a viewer, until the viewer disconnects or no updates remain.
func (s *Server) serveStream(w http.ResponseWriter, r *http.Request) {
	if s.streams.Add(1) > maxViewers {
		s.streams.Add(-1)
		http.Error(w, "too many viewers at a time", http.StatusServiceUnavailable)
		return
	}
	defer s.streams.Add(-1)
	next, done := s.topic(r)
	if next == nil {
		http.Error(w, "no such run", http.StatusNotFound)
		return
	}
	defer done()
	w.Header().Set("Content-Type", "text/event-stream")
	if r.Method == http.MethodHead {
		return
	}
	to := http.NewResponseController(w)
	defer to.SetWriteDeadline(time.Time{}) // Clear the deadline, because the connection may be reused.
	send := func(b []byte) bool {
		if err := to.SetWriteDeadline(time.Now().Add(sendFor)); err != nil {
			return false
		}
		_, err := w.Write(b)
		return err == nil && to.Flush() == nil
	}
	if !send([]byte("retry: 1000\n\n")) {
		return
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	told := time.Now()
	for ending := false; ; {
		var out bytes.Buffer
		over := next(r.Context(), ending, func(v any) {
			if b, err := json.Marshal(v); err == nil {
				out.WriteString("data: ")
				out.Write(b)
				out.WriteString("\n\n")
			}
		})
		if over {
			out.WriteString("event: over\ndata: \n\n")
		} else if out.Len() == 0 && time.Since(told) > stillEvery {
			out.WriteString("event: alive\ndata: \n\n")
		}
		if out.Len() > 0 {
			told = time.Now()
			if !send(out.Bytes()) {
				return
			}
		}
		if over || ending {
			return
		}
		select {
		case <-tick.C:
		case <-s.ending:
			ending = true
		case <-r.Context().Done():
			return
		}
	}
}

// topic opens the runs, or the cluster, that request r asks for. If none exists, the returned function next is nil.
// Otherwise next passes new data to send and reports whether the stream is complete, and the caller must call done.
func (s *Server) topic(r *http.Request) (next func(ctx context.Context, last bool, send func(any)) (over bool), done func()) {
	q := r.URL.Query()
	if q.Has("cluster") {
		if s.Cluster == nil {
			return nil, nil
		}
		return func(ctx context.Context, _ bool, send func(any)) bool { send(s.lookAtCluster(ctx)); return false }, func() {}
	}
	type viewed struct {
		*run
		seen
	}
	var all []*viewed
	var dones []func()
	for _, id := range q["run"][:min(len(q["run"]), maxCompared)] {
		if x, done := s.use(r.Context(), id); x != nil {
			all, dones = append(all, &viewed{run: x}), append(dones, done)
		}
	}
	if len(all) == 0 {
		return nil, nil
	}
	done = func() {
		for _, f := range dones {
			f()
		}
	}
	return func(ctx context.Context, last bool, send func(any)) bool {
		over := true
		for _, v := range all {
			v.look(ctx, false, last)
			m, anew := v.message(&v.seen)
			if anew {
				send(m)
			}
			over = over && m.Last
		}
		return over
	}, done
}
