package launch

import (
	"regexp"
	"strings"
	"testing"
)

const (
	keyError   = tracebackHeader + "\n  File a\nKeyError: 1\n"
	chainLink  = "\nDuring handling of the above exception, another exception occurred:\n\n"
	valueError = tracebackHeader + "\n  File b\nValueError: 2\n"
)

func TestARepeatedTracebackIsOneLine(t *testing.T) {
	const same = "KeyError: 1 (same traceback as [0] above)\n"
	otherFrames := strings.Replace(keyError, "File a", "File c", 1)
	labeled := func(label string) string {
		return regexp.MustCompile(`.+`).ReplaceAllString(valueError+chainLink+keyError, label+"$0")
	}
	for name, c := range map[string]struct{ first, second, want string }{
		"equal":              {keyError, "before\n" + keyError, "before\n" + same},
		"other frames":       {keyError, otherFrames, otherFrames},
		"a chain":            {valueError + chainLink + keyError, valueError + chainLink + keyError, same},
		"another cause":      {keyError, valueError + chainLink + keyError, valueError + chainLink + keyError},
		"a long message":     {keyError + "more\n", keyError + "more\n", same},
		"other lines after":  {keyError + "more\n", keyError + "other\n", same + "other\n"},
		"labels of torch":    {labeled("[rank0]: "), labeled("[rank12]: "), "[rank12]: " + same},
		"two in a row":       {keyError, keyError + valueError + keyError, same + valueError + same},
		"without exceptions": {tracebackHeader + "\n", tracebackHeader + "\n", tracebackHeader + "\n"},
	} {
		out := new(console)
		var first, second strings.Builder
		out.copyLines(&first, "[0] ", strings.NewReader(c.first))
		exception := out.copyLines(&second, "", strings.NewReader(c.second))
		if strings.ReplaceAll(first.String(), "[0] ", "") != c.first || second.String() != c.want {
			t.Errorf("%s: got %q and then %q", name, &first, &second)
		}
		if strings.Contains(c.second, "KeyError") && exception != "KeyError: 1" {
			t.Errorf("%s: got the exception %q", name, exception)
		}
	}
}

// writes is an [io.Writer] that sends each write to a channel.
type writes chan string

func (w writes) Write(b []byte) (int, error) {
	w <- string(b)
	return len(b), nil
}

// The script has caught the exception and goes on, so only the timer can print the traceback.
func TestATracebackIsOnePiece(t *testing.T) {
	out := new(console)
	got := make(writes, 10)
	failing, other := &lineWriter{out: out, w: got, prefix: "[0] "}, &lineWriter{out: out, w: got, prefix: "[1] "}
	for line := range strings.Lines(keyError) {
		other.add("step\n")
		failing.add(line)
	}
	for _, want := range []string{"[1] step\n", "[1] step\n", "[1] step\n", "[0] " + tracebackHeader + "\n[0]   File a\n[0] KeyError: 1\n"} {
		if text := <-got; text != want {
			t.Fatalf("got %q, want %q", text, want)
		}
	}
	if failing.add("next\n"); <-got != "[0] next\n" {
		t.Error("want the next line")
	}
}
