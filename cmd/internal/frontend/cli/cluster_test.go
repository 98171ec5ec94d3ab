package cli

import (
	"encoding/base64"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/cluster/gossip"
)

// Secrets come from the command line or from a file, and are never printed.
func TestSecret(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"token": " s3cret\n", "empty": "\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct{ flag, want, err string }{
		{"s3cret", "s3cret", ""},
		{"@" + dir + "/token", "s3cret", ""},
		{"@" + dir + "/empty", "", "/empty is empty"},
		{"@" + dir + "/nosuch", "", "no such file"},
		{"", "", ""},
	} {
		var s Secret
		err := s.UnmarshalText([]byte(c.flag))
		if err != nil && (c.err == "" || !strings.Contains(err.Error(), c.err)) || err == nil && c.err != "" {
			t.Errorf("%s: got error %v, want %q", c.flag, err, c.err)
		}
		if err == nil && string(s) != c.want {
			t.Errorf("%s: got %q, want %q", c.flag, string(s), c.want)
		}
		if shown := fmt.Sprintf("%v %+v %#v %s %q", s, Cluster{Token: s}, Cluster{Token: s}, s, s); strings.Contains(shown, "s3cret") {
			t.Errorf("printed: %s", shown)
		}
	}
}

func TestMember(t *testing.T) {
	good := Secret(base64.StdEncoding.EncodeToString(make([]byte, 32)))
	for _, c := range []struct {
		name, bind string
		key        Secret
		want       string
	}{
		{"encrypted", "0.0.0.0", good, ""},
		{"on this machine", "localhost", "", ""},
		{"open to all", "0.0.0.0:7946", "", "make one with tributary keys DIR and give --gossip-key @DIR/gossip.key, or listen on 127.0.0.1"},
		{"short key", "127.0.0.1", "c2hvcnQ=", "--gossip-key is not 16, 24 or 32 bytes in base64; tributary keys DIR makes one"},
		{"no key at all", "127.0.0.1", "correct horse", "--gossip-key is not 16, 24 or 32 bytes in base64"},
		{"name of a machine", "example.org", good, "want an IP address of this machine, 0.0.0.0 for all"},
		{"port", "127.0.0.1:70000", good, "want HOST or HOST:PORT"},
	} {
		_, err := Cluster{GossipKey: c.key}.Member(c.bind, "ps-1", gossip.Server, slog.New(slog.DiscardHandler))
		if (err == nil) != (c.want == "") || err != nil && (!strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "horse")) {
			t.Errorf("%s: got %v, want %q", c.name, err, c.want)
		}
	}
	if m, err := (Cluster{}).Member("", "ps-1", gossip.Server, nil); m != nil || err != nil {
		t.Errorf("without --gossip: %v, %v", m, err)
	}
	if g, err := (Cluster{}).Guest(nil); g != nil || err != nil {
		t.Errorf("without --join: %v, %v", g, err)
	}
}
