package protocol

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestVersions(t *testing.T) {
	own := OwnVersions()
	if got := ReadVersions(own.String()); got != own {
		t.Errorf("%v reads as %v", own, got)
	}
	for _, text := range []string{"{}", "", "rubbish", `{"wire":"x"}`} {
		if got := ReadVersions(text); got != (ProgramVersions{}) {
			t.Errorf("%q reads as %v", text, got)
		}
	}
	newer := own
	newer.Federated++
	if err := newer.Check("server a", "this program", false); err != nil {
		t.Errorf("numerics of federated jobs count in others: %v", err)
	}
	want := fmt.Sprintf("server a has numerics version %d and this program version %d: upgrade this program", newer.Federated, own.Federated)
	if err := newer.Check("server a", "this program", true); err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
	older := own
	older.Wire--
	want = fmt.Sprintf("worker w has protocol version %d and the servers version %d: upgrade worker w", older.Wire, own.Wire)
	if err := older.Check("worker w", "the servers", false); err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestVersionsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../../docs/internals/protocol.md")
	if err != nil {
		t.Fatal(err)
	}
	own := OwnVersions()
	for name, v := range map[string]int{"wire": own.Wire, "numerics": own.Numerics, "federated": own.Federated} {
		if row := fmt.Sprintf("| `%s` | %d | ", name, v); !strings.Contains(string(page), row) {
			t.Errorf("docs/internals/protocol.md lacks the row %q", row)
		}
	}
}
