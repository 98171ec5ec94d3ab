package job

import "testing"

// Stored jobs have the canonical forms, and the commands that resume them have the others.
func TestBytesParseExactly(t *testing.T) {
	for text, want := range map[string]Bytes{
		"2GiB": 2 << 30, "1000B": 1000, "9007199254740993B": 1<<53 + 1, "512 MiB": 512 << 20, "1e9": 1e9, "0.7GiB": 751619277, "4.1GB": 41e8,
	} {
		var got, again Bytes
		if err := got.UnmarshalText([]byte(text)); err != nil || got != want {
			t.Errorf("%s: got %d and %v, want %d", text, got, err, want)
		}
		if err := again.UnmarshalText([]byte(want.String())); err != nil || again != want {
			t.Errorf("%s: got %d and %v, want %d", want, again, err, want)
		}
	}
	if err := new(Bytes).UnmarshalText([]byte("1,5GB")); err == nil {
		t.Error("1,5GB is accepted")
	}
}
