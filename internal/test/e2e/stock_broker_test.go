package e2e

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"tributary/internal/core/watch"
	"tributary/internal/test/quotatest"
	"tributary/internal/test/tier"
	"tributary/job"
	"tributary/layout"
)

// startStockBroker starts a stock NATS server with the configuration of docs/cluster.md, and returns it with the flags
// that connect to it.
func startStockBroker(t *testing.T) (*server.Server, []string) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	page, err := os.ReadFile("../../../docs/cluster.md")
	must(err)
	dir := t.TempDir()
	file := func(name string, content []byte) string {
		must(os.WriteFile(filepath.Join(dir, name), content, 0o600))
		return filepath.Join(dir, name)
	}
	web := httptest.NewTLSServer(nil) // It has a certificate for the loopback address.
	web.Close()
	key, err := x509.MarshalPKCS8PrivateKey(web.TLS.Certificates[0].PrivateKey)
	must(err)
	certificate := file("broker.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw}))
	keyFile := file("broker.key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	shown := regexp.MustCompile("(?s)```conf\n(.*?)```").FindSubmatch(page)[1]
	text := strings.NewReplacer("broker.pem", certificate, "broker.key", keyFile).Replace(string(shown))
	options, err := server.ProcessConfigFile(file("nats.conf", []byte(text)))
	must(err)
	if !options.SyncAlways {
		t.Error("with the manual's configuration, a power cut loses acknowledged writes")
	}
	options.Host, options.Port, options.StoreDir, options.NoSigs = "127.0.0.1", server.RANDOM_PORT, dir, true
	broker, err := server.NewServer(options)
	must(err)
	broker.Start()
	t.Cleanup(broker.WaitForShutdown)
	t.Cleanup(broker.Shutdown)
	if !broker.ReadyForConnections(patience) {
		t.Fatal("the broker does not start")
	}
	return broker, []string{"--nats", fmt.Sprintf("tls://%v", broker.Addr()), "--ca", certificate, "--token", options.Authorization}
}

// TestStockBrokerCarriesALargeModel sends a model of 120 MB through a broker that is configured as the manual says. With
// the default of NATS, the broker would close every connection for which it queues 64 MiB.
func TestStockBrokerCarriesALargeModel(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	broker, connect := startStockBroker(t)
	s := job.Default()
	s.Model, s.Data = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{30_000_000}}}}, job.Data{Name: "none"}
	s.Name, s.Workers, s.Ranks, s.Servers, s.Steps, s.Eval.Every = "large", 2, 2, 1, 3, 0
	s.Optimizer, s.Timeouts.Worker = job.Optimizer{Rule: "sgd"}, job.Duration(time.Minute)
	run := func(name, program string, args ...string) *proc {
		return start(t, name, program, append(args, connect...)...)
	}
	run("server", "ps", "serve", "--name", "ps-1", "--dir", t.TempDir(), "--lease-ttl", "1m", "--direct", "off")
	run("submit", "ps", "submit", write(t, s)).succeeds()
	workers := run("workers", "worker", "bench", "--job", s.Name, "--name=w", "--count=2", "--direct=off", "--warmup=0")
	if code, _ := workers.exits(5 * time.Minute); code != 0 {
		t.Fatalf("exit code %d:\n%s", code, tail(workers.output()))
	}
	if closed := broker.NumSlowConsumers(); closed > 0 {
		t.Errorf("the broker has closed %d connections as too slow", closed)
	}
}

// TestLimitedAccount sends chunks and checkpoints above the account's max_payload through a company's broker.
func TestLimitedAccount(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	url := quotatest.Start(t, "jetstream {max_file: 100MB, max_bytes_required: true, max_streams: 1, max_consumers: 1}, limits {max_payload: 512KB}")
	spec := smallJob(t, "model.hidden=[768, 768]", "chunk=262144", "workers=1", "servers=2", "steps=6", "timeouts.worker=1m")
	r := newRigAt(t, spec, url, "--direct", "off", "--lease-ttl", "1m")
	r.workers()
	same(t, r.result(r.until("the job ends", (*watch.Status).Ended)), reference(t, spec))
}
