package direct_test

import (
	"slices"
	"testing"

	"tributary/comm"
	"tributary/comm/direct"
	"tributary/comm/wire"
)

// Parameters reach each worker that serves a rank. How many listen at the endpoint says
// nothing: idle workers do, too.
func TestCast(t *testing.T) {
	inbox := func(worker string) string { return comm.WorkerSubject("j", worker) }
	for name, c := range map[string]struct {
		direct, serves []string
		broker         int // the copies that the broker delivers
	}{
		"all are at the endpoint":                {[]string{"a", "b"}, []string{"a", "b"}, 0},
		"with an idle one":                       {[]string{"a", "b", "idle"}, []string{"a", "b"}, 0},
		"one is not, an idle one is":             {[]string{"a", "idle"}, []string{"a", "b"}, 1},
		"two are not, as many idle ones are":     {[]string{"idle", "idler"}, []string{"a", "b"}, 2},
		"one of four is not":                     {[]string{"a", "b", "c"}, []string{"a", "b", "c", "d"}, 1},
		"nobody serves, so the broker is spared": {[]string{"a"}, nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			broker, inside := comm.NewMemory(), comm.NewMemory()
			gate := direct.NewServerConn(broker.Connect("node"), inside)
			far, near := broker.Connect("far"), inside.Connect("near")
			throughBroker, directly := make(chan struct{}, 10), make(chan struct{}, 10)
			listen := func(c comm.Conn, subject string, heard chan struct{}) {
				t.Helper()
				if _, err := c.Subscribe(subject, func(_ string, m *wire.Message) { m.Release(); heard <- struct{}{} }); err != nil {
					t.Fatal(err)
				}
			}
			var inboxes []string
			for _, w := range c.direct {
				listen(near, comm.ParamsSubject("j"), directly)
				listen(near, inbox(w), directly)
			}
			for _, w := range c.serves {
				listen(far, comm.ParamsSubject("j"), throughBroker)
				listen(far, inbox(w), throughBroker)
				inboxes = append(inboxes, inbox(w))
			}
			if err := comm.Cast(gate, comm.ParamsSubject("j"), &wire.Header{Kind: wire.Params, Job: "j"}, make([]byte, 8), slices.Clone(inboxes)); err != nil {
				t.Fatal(err)
			}
			for _, c := range []comm.Conn{far, near, gate} { // which lets handlers end
				if err := c.Close(); err != nil {
					t.Error(err)
				}
			}
			if got := len(throughBroker); got != c.broker {
				t.Errorf("through the broker: %d, want %d", got, c.broker)
			}
			if len(directly) != len(c.direct) {
				t.Errorf("%d of %d workers at the endpoint heard it", len(directly), len(c.direct))
			}
		})
	}
}

func TestPreviewsAvoidTheBroker(t *testing.T) {
	for kind, want := range map[wire.Kind]uint64{wire.Params: 1, wire.Confirm: 1, wire.Preview: 0} {
		broker := comm.NewMemory().Connect("node")
		server := direct.NewServerConn(broker, comm.NewMemory())
		if err := server.Share(comm.WorkerSubject("j", "absent"), &wire.Header{Kind: kind, Job: "j"}, make([]byte, 8), 1); err != nil {
			t.Fatal(err)
		}
		if got := broker.Stats().MsgsOut; got != want {
			t.Errorf("%s: %d messages went to the broker, want %d", wire.Uses[kind].Name, got, want)
		}
		server.Close()
	}
}
