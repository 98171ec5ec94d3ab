package manual

import (
	"crypto/x509"
	"encoding/pem"
	"os"
	"regexp"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"tributary/comm/direct"
)

var conf = regexp.MustCompile("(?s)\n```conf\n(.*?)\n```")

// TestConf: a NATS server takes every configuration in the pages, which enables JetStream.
func TestConf(t *testing.T) {
	var files []string
	for page, text := range pages(t) {
		for _, m := range conf.FindAllStringSubmatch(text, -1) {
			t.Log(page)
			files = append(files, m[1])
		}
	}
	if len(files) == 0 {
		t.Fatal("no page has a configuration")
	}
	cert, err := direct.NewCertificate("")
	if err != nil {
		t.Fatal(err)
	}
	key, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	write := func(name string, b []byte) {
		t.Helper()
		if err := os.WriteFile(name, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("broker.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Certificate[0]}))
	write("broker.key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	for _, text := range files {
		write("nats.conf", []byte(text))
		if o, err := server.ProcessConfigFile("nats.conf"); err != nil || !o.JetStream {
			t.Errorf("%s\nJetStream is enabled: %t; %v", text, err == nil && o.JetStream, err)
		}
	}
}
