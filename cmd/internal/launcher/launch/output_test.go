package launch

import (
	"strings"
	"testing"
)

func TestLinesStartBelowAProgressBar(t *testing.T) {
	var got strings.Builder
	c := &console{stderr: &got}
	c.copyLines(&got, "[0] ", strings.NewReader("1%\r2%\r"))
	c.say("news")
	c.copyLines(&got, "[0] ", strings.NewReader("3%\r"))
	c.copyLines(&got, "[1] ", strings.NewReader("other\n"))
	if want := "[0] 1%\r[0] 2%\r\ntributary: news\n[0] 3%\r\n[1] other\n"; got.String() != want {
		t.Errorf("got %q, want %q", &got, want)
	}
}
