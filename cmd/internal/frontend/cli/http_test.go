package cli

import (
	"strings"
	"testing"
)

// The broker's token allows training, stopping and deleting, so a dashboard must not get it as its HTTP token.
func TestHTTPToken(t *testing.T) {
	if _, _, err := (HTTP{HTTPToken: "one"}).Listen("127.0.0.1:0", 0, "two", "one"); err == nil || !strings.Contains(err.Error(), "broker") {
		t.Errorf("the broker's token opens a view: %v", err)
	}
	l, g, err := (HTTP{HTTPHost: []string{"lab"}}).Listen("127.0.0.1:0", 0, "")
	if err != nil || g.Token == "" || len(g.Hosts) != 1 {
		t.Fatalf("%+v, %v", g, err)
	}
	l.Close()
}
