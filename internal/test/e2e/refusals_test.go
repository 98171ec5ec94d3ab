package e2e

import (
	"encoding/json"
	"io"
	"log"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"tributary/comm/credentials"
	"tributary/internal/test/ports"
)

// TestRefusals gives each command an hour to wait, so only a refusal ends it. With -v it logs the time of each refusal,
// from the start of the process to its exit.
func TestRefusals(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	ps := func(args ...string) *proc { return start(t, args[0], "ps", args...) }
	_, free := ports.Free(t, 6)
	port := func(address string) string { return strings.TrimPrefix(address, "127.0.0.1:") }
	secure, secureWS, plain, plainWS := free[0], free[1], free[2], free[3]
	for _, args := range []string{"keys --address " + secure, "keys --add old --valid 1s", "keys --add a --job clinics", "keys --add gone",
		"keys --add live", "other --address " + secure} {
		words := strings.Fields(args)
		ps(append([]string{"keys", path(words[0])}, words[1:]...)...).succeeds()
	}
	ps("broker", "--keys", path("keys/broker"), "--dir", path("secure"), "--port", port(secure), "--websocket", port(secureWS)).says("broker at", patience)
	ps("broker", "--token", "right", "--dir", path("plain"), "--port", port(plain), "--websocket", port(plainWS)).says("broker at", patience)
	stranger := httptest.NewUnstartedServer(nil)
	stranger.Config.ErrorLog = log.New(io.Discard, "", 0)
	stranger.StartTLS()
	defer stranger.Close()
	unknown := "wss://" + stranger.Listener.Addr().String()

	live := ps("worker", "run", "--job", "clinics", "--creds", path("keys/live.creds"), "--wait", "1h")
	live.says("clinics", patience) // it is connected, and waits for its job
	ps("keys", path("keys"), "--revoke", "live").succeeds()
	live.says("live.creds were revoked", patience)
	live.kill()
	ps("keys", path("keys"), "--revoke", "gone").succeeds()
	old, err := credentials.Read(path("keys/old.creds"))
	if err != nil {
		t.Fatal(err)
	}
	await(t, patience, say("the file expires"), func() bool { return time.Now().After(old.Expires) })

	const work, allows = "worker run --job clinics ", "a.creds allows only working as a in job clinics"
	for _, c := range []struct{ name, args, want string }{
		{"expired", work + "--creds @keys/old.creds", "old.creds expired at .* --add old --renew"},
		{"another cluster", work + "--creds @other/operator.creds", "belongs to another cluster"},
		{"revoked", work + "--creds @keys/gone.creds", "gone.creds were most likely revoked"},
		{"revoked, two brokers down", work + "--creds @keys/gone.creds --nats " + strings.Join([]string{free[4], secure, free[5]}, ","), "likely revoked"},
		{"another name", work + "--creds @keys/a.creds --name b", allows + `, not as "b"`},
		{"another job", "worker run --job banks --creds @keys/a.creds", allows + `, not in job "banks"`},
		{"another job in client.Join", "worker bench --name a --job banks --creds @keys/a.creds", allows},
		{"status as a worker", "status clinics --creds @keys/a.creds", "needs an administrator's file.*" + allows},
		{"serve as a worker", "serve --creds @keys/a.creds", "needs an administrator's file.*" + allows},
		{"wrong token", work + "--token wrong --nats " + plain, "refuses this client.*check --token"},
		{"plain text to TLS", work + "--token right --nats nats://" + secure, "uses TLS.* add --creds"},
		{"plain text to secure WebSocket", work + "--nats nats://" + secureWS, "expects TLS on this port.*wss://"},
		{"WebSocket to secure WebSocket", work + "--nats ws://" + secureWS, "expects TLS on this port.*wss://"},
		{"TLS to plain text", work + "--creds @keys/a.creds --nats " + plain, "has no TLS"},
		{"TLS to plain WebSocket", work + "--creds @keys/a.creds --nats wss://" + plainWS, "has no TLS"},
		{"WebSocket to a NATS port", work + "--creds @keys/a.creds --nats wss://" + secure, "has no WebSocket on this port"},
		{"unknown certificate", work + "--nats " + unknown, "unknown certificate.*--ca"},
		{"unknown certificate with a file", work + "--creds @keys/a.creds --nats " + unknown, "unknown certificate.*--proxy"},
	} {
		args := strings.Fields(c.args + " --wait 1h")
		for i, word := range args {
			if name, ok := strings.CutPrefix(word, "@"); ok {
				args[i] = path(name)
			}
		}
		p := ps(args...)
		code, took := p.exits(patience)
		if out := strings.TrimSpace(p.output()); code != 1 || !isOneLine(p.output()) || !regexp.MustCompile(c.want).MatchString(out) {
			t.Errorf("%s: exit code %d and %q, want 1 and one line with %q", c.name, code, out, c.want)
		}
		t.Logf("RESULT %-32s %.2f s", c.name, took.Seconds())
	}

	for file, want := range map[string]int{"operator": 0, "gone": 1} {
		p := ps("doctor", "--json", "--timeout", "1m", "--creds", path("keys/"+file+".creds"))
		code, _ := p.exits(patience)
		var report struct{ OK bool }
		if err := json.NewDecoder(strings.NewReader(p.output())).Decode(&report); err != nil || code != want || report.OK != (want == 0) {
			t.Errorf("ps doctor with %s.creds: exit code %d, %v:\n%s", file, code, err, p.output())
		}
	}
}
