package attach

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"tributary/internal/client"
)

// The Python package and this program are changed together.
func TestProtocolOfPackage(t *testing.T) {
	text, err := os.ReadFile("../../../../python/tributary/_worker.py")
	if err != nil {
		t.Fatal(err)
	}
	if want := fmt.Sprintf("\nPROTOCOL = %d\n", Protocol); !strings.Contains(string(text), want) {
		t.Errorf("python/tributary/_worker.py lacks %q", want)
	}
}

func TestParentLearnsThatItsJobWasSubmittedAgain(t *testing.T) {
	if kind := KindOf(fmt.Errorf("job %w", client.ErrResubmitted)); kind != "other job" {
		t.Errorf("got %+v, want the kind that Python raises as JobDiffers", kind)
	}
}

type echo struct {
	Text     string   `json:"text,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
}

// talk returns what a service with an operation of each kind answers to some lines.
func talk(t *testing.T, lines string) (string, error) {
	var out strings.Builder
	c := NewConn(struct {
		io.Reader
		io.Writer
	}{strings.NewReader(lines), &out}, nil, nil)
	ops := Operations{
		"echo": Ask(func(_ context.Context, q *echo) (echo, error) {
			for _, text := range q.Warnings {
				c.Warn(text)
			}
			return echo{Text: q.Text}, nil
		}),
		"nil":     Ask(func(context.Context, *None) (*echo, error) { return nil, nil }),
		"guarded": Do[None](nil, func(op string) error { return ErrOther.Errorf("no %s", op) }),
		"notify":  Notify(func(context.Context, *None) error { return ErrUsage }),
		"dismiss": Do(func(ctx context.Context, _ *None) error { c.Dismiss(errors.New("out")); return ctx.Err() }),
		"calls": WithCalls(func(_ context.Context, answers <-chan string, _ *None) (echo, error) {
			return echo{Text: <-answers}, nil
		}),
	}
	err := c.Serve(t.Context(), nil, Service{Operations: ops, Failed: func(any, error) {}, Explain: func(error) (string, any) { return "!", nil }})
	return out.String(), err
}

func TestBytesOfReplies(t *testing.T) {
	for name, c := range map[string]struct{ requests, replies string }{
		"op in any place":    {`{"op": "echo","text":"a"}|{"text":"b","op":"echo"}`, `{"text":"a"}|{"text":"b"}`},
		"empty replies":      {`{"op":"nil"}|{"op":"echo"}`, `{}|{}`},
		"each warning once":  {`{"op":"echo","text":"t","warnings":["a","b","a"]}|{"op":"echo"}`, `{"warning":"a; b","text":"t"}|{}`},
		"only a warning":     {`{"op":"echo","warnings":["a"]}`, `{"warning":"a"}`},
		"a guard":            {`{"op":"guarded"}`, `{"error":"no guarded!","kind":"other job"}`},
		"no reply":           {`{"op":"notify"}|{"op":"nil"}`, `{}`},
		"a dismissed parent": {`{"op":"dismiss"}|{"op":"nil"}`, `{"error":"out!"}|{"error":"out!"}`},
		"calls":              {`{"op":"calls"}|a|{"op":"nil"}`, `{"text":"a"}|{"error":"no request may follow \"calls\"!","kind":"usage"}`},
	} {
		got, err := talk(t, strings.ReplaceAll(c.requests+"|", "|", "\n"))
		if want := strings.ReplaceAll(c.replies+"|", "|", "\n"); err != nil || got != want {
			t.Errorf("%s: got %s, %v; want %s", name, got, err, want)
		}
	}
}

func TestEndlessLineIsRefused(t *testing.T) {
	if _, err := talk(t, strings.Repeat("x", maxLine+1)); err == nil {
		t.Error("an endless line was read")
	}
}
