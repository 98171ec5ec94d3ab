package web

import (
	"context"
	"errors"
	"strings"
	"testing"

	"tributary/internal/core/watch"
	"tributary/job"
)

// troubled is a [fake] with the given processes, whose store may fail.
type troubled struct {
	fake
	processes []Process
	err       error
}

func (c *troubled) Processes(context.Context) []Process { return c.processes }

func (c *troubled) Records(ctx context.Context) ([]*job.Record, error) {
	if c.err != nil {
		return nil, c.err
	}
	return c.fake.Records(ctx)
}

func TestClusterSaysTheCause(t *testing.T) {
	stopped := watch.Status{Job: "digits", State: watch.Stopped, Nodes: []watch.Node{{Name: "ps-1", Alive: true}}}
	unknown := watch.Status{Job: "digits", State: watch.Unknown}
	waits := watch.Status{Job: "digits", WaitingFor: &watch.Wait{Seconds: 5, Text: "a worker", Hint: "Start one with:", Command: "this"}}
	for want, c := range map[string]*troubled{
		"No heartbeat: ps-1":              {fake: fake{status: stopped}, processes: []Process{{Name: "ps-1", State: "dead"}}},
		"1 of 2 processes answer":         {fake: fake{status: stopped}, processes: []Process{{Name: "spare", State: "alive"}}},
		"Start one with: this":            {fake: fake{status: waits}},
		"The broker does not answer":      {fake: fake{status: unknown}, err: ErrNoBroker},
		"The list of jobs cannot be read": {fake: fake{status: unknown}, err: errors.New("context deadline exceeded")},
	} {
		s := &Server{Cluster: c}
		v := s.lookAtCluster(t.Context()).Say
		if got := v.Text + " " + v.Hint + " " + v.Command; !strings.Contains(got, want) || strings.Contains(got, "context") {
			t.Errorf("the cluster's page says %q, want %q", got, want)
		}
		if c.err == nil {
			continue
		}
		if m := listen(t, t.Context(), serve(t, s)+"/stream?run=@digits")(); m.Say != v {
			t.Errorf("the job's page says %+v, and the cluster's %+v", m.Say, v)
		}
	}
}
