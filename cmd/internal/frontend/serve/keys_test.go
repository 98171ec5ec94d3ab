package serve

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/comm/keys"
	"tributary/internal/test/ports"
)

func TestKeysWithoutFlags(t *testing.T) {
	dir := t.TempDir()
	if err := (&KeysCmd{Dir: dir}).Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	var names []string
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	if err != nil || !slices.Equal(names, []string{"gossip.key", "http", "token"}) {
		t.Errorf("files %v, %v", names, err)
	}
}

func TestKeysMistakes(t *testing.T) {
	_, unused := ports.Free(t, 1)
	dir, absent := t.TempDir(), filepath.Join(t.TempDir(), "keys")
	if err := (&KeysCmd{Dir: dir, Address: unused, Add: "site"}).Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	for want, c := range map[string]KeysCmd{
		"add --add NAME":          {Dir: absent, Pool: true},
		"has no signing keys":     {Dir: absent, Add: "site"},
		"--revoke goes only with": {Dir: absent, Revoke: "a", Add: "b"},
		"add --address HOST:PORT": {Dir: absent, Proxy: true},
		"want HOST:PORT":          {Dir: absent, Address: []string{"http://localhost"}},
		"may hold only":           {Dir: absent, Address: unused, Add: "a.b"},
		"add --renew":             {Dir: dir, Add: "site"},
		"repeat: tributary keys " + dir + " --revoke server": {Dir: dir, Revoke: "server"},
	} {
		if err := c.Run(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if _, err := os.Stat(absent); err == nil {
		t.Error("a refused command has created the folder")
	}
}

func TestValidity(t *testing.T) {
	for text, want := range map[string]time.Duration{"12h": 12 * time.Hour, "90d": 90 * 24 * time.Hour, "10y": keys.MaxValid,
		"11y": 0, "65535y": 0, "0d": 0, "-1h": 0, "d": 0, "90": 0} {
		var got validity
		if err := got.UnmarshalText([]byte(text)); time.Duration(got) != want || (err != nil) != (want == 0) {
			t.Errorf("%s: %v, %v", text, time.Duration(got), err)
		}
	}
}
