package training

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"

	"tributary/cluster/authority"
	"tributary/cmd/internal/bridge/attach"
	"tributary/job"
	"tributary/job/jobfile"
)

// socket is a parent whose requests are all written in advance.
type socket struct {
	io.Reader
	bytes.Buffer
}

func (s *socket) Read(b []byte) (int, error) { return s.Reader.Read(b) }

// reply holds the fields of a refusal.
type reply struct{ Error, Kind string }

// unconnected returns a session whose parent sends nothing.
func unconnected(o Options) *Session {
	return NewSession(attach.NewConn(new(bytes.Buffer), nil, nil), o)
}

// talk returns the replies to some lines, without a cluster.
func talk(t testing.TB, lines string) (out []reply, err error) {
	s := &socket{Reader: strings.NewReader(lines)}
	log := slog.New(slog.DiscardHandler)
	err = Serve(context.Background(), attach.NewConn(s, nil, log), Options{Logger: log,
		Authority: func(context.Context) (authority.Authority, error) { return nil, errors.New("no authority") }})
	for d := json.NewDecoder(&s.Buffer); ; {
		var r reply
		if d.Decode(&r) != nil {
			return out, err
		}
		out = append(out, r)
	}
}

func TestServeRefuses(t *testing.T) {
	got, err := talk(t, "{}\n[1]\nnot JSON\n{\"op\":\"push\",\"rank\":-1}\n{\"op\":\"open\",\"job\":{\"nme\":\"x\"}}\n{\"op\":\"open\",\"job\":{}}\n")
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"no operation", "cannot unmarshal", "invalid character", "before open", "nme", "no authority"} {
		if i >= len(got) || !strings.Contains(got[i].Error, want) {
			t.Errorf("answer %d: %+v, want something about %q", i, got, want)
		}
	}
}

func FuzzServe(f *testing.F) {
	f.Add(`{"op":"open","job":{"name":"x","model":{"kind":"tensors","tensors":[{"name":"w","shape":[2]}]},"data":{"name":"none"}},"worker":"w","values":true}`)
	f.Add(`{"op":"push","rank":1e99,"state":"AA=="}`)
	f.Fuzz(func(t *testing.T, line string) { talk(t, line+"\n") })
}

func TestSameJob(t *testing.T) {
	const a = `{"name":"x","steps":5,"optimizer":{"rule":"sgd","hyper":{"lr":1}},"data":{"name":"none"},"model":{"kind":"tensors","tensors":[{"name":"w","shape":[2]}]}}`
	for b, want := range map[string]string{
		a:                                       "",
		strings.Replace(a, `"steps":5,`, "", 1): "", // A field that the parent omits may have any value.
		strings.Replace(a, `"steps":5`, `"steps":6`, 1): "steps is 5 there and 6 here",
		strings.Replace(a, `[2]`, `[3]`, 1):             "tensor w has shape [2] there and [3] here",
		strings.Replace(a, `"lr":1`, `"lr":2`, 1):       "optimizer.hyper.lr is 1 there and 2 here",
		strings.Replace(a, `,"hyper":{"lr":1}`, "", 1):  `optimizer.hyper is {"lr":1} there and not given here`,
	} {
		named := json.RawMessage(b)
		there, err1 := jobfile.Parse([]byte(a))
		here, err2 := jobfile.Parse(named)
		if err := errors.Join(err1, err2); err != nil {
			t.Fatal(err)
		}
		err := sameJob(there, here, named)
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want) || !errors.Is(err, attach.ErrOther)) {
			t.Errorf("%s: %v, want %q", b, err, want)
		}
	}
}

// In a new job with fragments, rda works by tensor. The same script can still join a stored job in which it does not.
func TestSameJobWithRDA(t *testing.T) {
	named := json.RawMessage(`{"diloco":{},"aggregate":{"rule":"rda"},"data":{"name":"none"},"model":{"kind":"tensors","tensors":[{"name":"w","shape":[2]}]}}`)
	here, err := jobfile.Parse(named)
	if err != nil || here.Aggregate.Hyper["by_tensor"] != true {
		t.Fatalf("%+v, %v: want by_tensor", here, err)
	}
	stored := *here
	stored.Aggregate.Hyper = nil
	kept := (&Description{Job: named}).withFormerDefaults(here, &job.Record{Spec: &stored, Defaults: job.FirstDefaults})
	if err := errors.Join(sameJob(here, here, named), sameJob(&stored, kept, named)); err != nil {
		t.Error(err)
	}
}

// A parent with an uncompiled model can join a job whose tensors have the names that torch.compile gives them.
func TestCompiled(t *testing.T) {
	const named = `{"name":"x","optimizer":{"groups":[{"match":["a.w"],"hyper":{"lr":1}}]},"data":{"name":"none"},"model":{"kind":"tensors","tensors":[{"name":"a.w","shape":[2]},{"name":"b","shape":[2]}]}}`
	there, err1 := jobfile.Parse([]byte(strings.ReplaceAll(named, "a.w", "a._orig_mod.w")))
	here, err2 := jobfile.Parse([]byte(named))
	if err := errors.Join(err1, err2, sameJob(there, here, json.RawMessage(named))); err != nil {
		t.Error(err)
	}
}
