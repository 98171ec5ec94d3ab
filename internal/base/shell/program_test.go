package shell

import "testing"

func TestNamed(t *testing.T) {
	defer func() { called = nil }()
	for _, c := range []struct{ arg0, text, want string }{
		{"tributary", "resume with: tributary resume digits", "resume with: tributary resume digits"},
		{"/tmp/go-build1/b001/exe/ps", "tributary up", "ps up"},
		{"/usr/local/bin/tributary", "ps resume digits; see ps resume --help and ps --help", "tributary resume digits; see tributary resume --help and tributary --help"},
		{"bin/ps", `{"command":"tributary up --resume runs/a"}`, `{"command":"bin/ps up --resume runs/a"}`},
		{"bin/ps", "bin/ps up, ps-1 up, tributary upon and tributary: up", "bin/ps up, ps-1 up, tributary upon and tributary: up"},
		{"./my $1/ps", "tributary up", "'./my $1/ps' up"},
		{"python -m tributary", "tributary up, ps up", "python -m tributary up, python -m tributary up"},
	} {
		Started(Program, c.arg0, []string{"up", "resume"})
		if got := Named(c.text); got != c.want || Named(got) != got {
			t.Errorf("started as %s, %q becomes %q and then %q, want %q", c.arg0, c.text, got, Named(got), c.want)
		}
	}
}
