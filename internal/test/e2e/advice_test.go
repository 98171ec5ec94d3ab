package e2e

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"tributary/cluster/admin"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/internal/test/ports"
	"tributary/internal/test/tier"
	"tributary/job"
	"tributary/job/plan"
	"tributary/worker"
)

// These tests follow advice whose situation no shell command can bring about. The package advice lists them.

func advises(t *testing.T, err error, text string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(err), text) {
		t.Fatalf("got %v, want %q", err, text)
	}
}

// TestCommandsThatLoseARace: resume is interrupted after it has changed the job, and delete and restore act on a
// store that has changed since they read it.
func TestCommandsThatLoseARace(t *testing.T) {
	t.Parallel()
	r, ctx := newRig(t, smallJob(t, "name=j", "servers=1", "shards=1", "workers=1", "steps=6")), t.Context()
	r.workers()
	r.until("the job finishes", (*watch.Status).Ended)
	deletion, err := admin.PlanDeletion(ctx, r.auth, "j", false)
	closed(t, err)

	r.rec.Spec.Steps = 8
	_, _, err = admin.Amend(ctx, r.auth, r.rec)
	closed(t, err)
	interrupted, cancel := context.WithCancel(ctx)
	cancel()
	advises(t, admin.Continue(interrupted, r.nats, r.rec, ""), "try again with: tributary resume j")
	r.ps(0, "resumes from its latest checkpoint", "resume", "j")
	r.worker("w2").succeeds()
	r.until("the longer job finishes", func(s *watch.Status) bool { return s.State == watch.Finished && s.Step == 8 })

	advises(t, deletion.Do(ctx, r.auth, func() {}), "nothing was deleted: look at tributary status j")
	advises(t, (&admin.Restoration{Job: r.rec, Decided: &ledger.Record{}}).Do(ctx, r.auth), "meanwhile: see tributary status j")
	r.ps(0, "finished, step 8 of 8", "status", "j")
}

// TestRowsNeedSubmit: a Go program cannot upload initial rows with worker.InitialParams, and tributary submit can.
func TestRowsNeedSubmit(t *testing.T) {
	t.Parallel()
	r := newRig(t, clicksJob(t, "servers=1", "embeddings.user.dim=1"))
	file := rowsFile(t, []int64{9}, "F32", 1, []float32{0.5})
	spec := clicksJob(t, "embeddings.user.dim=1", "model.init="+file)
	initial := func() error {
		pipe, err := plan.Compile(job.NewRecord(spec, nil))
		closed(t, err)
		_, err = worker.InitialParams(spec, pipe.Layout)
		return err
	}
	advises(t, initial(), "which this program does not upload: start the job with tributary submit")
	spec.Model.Tensors = nil
	delete(spec.Embeddings, "user")
	advises(t, initial(), "only embedding tables, and this program does not upload")
	other := r.another("name=rows", "model.tensors=[]", "model.init="+file)
	other.trainer()
	other.ps(0, "9\t0.5\n", "lookup", "rows", "user", "9")
}

// TestProxyWithItsOwnCertificate: clients reach brokers behind a proxy that terminates TLS, with --ca or with a file
// of tributary keys --proxy.
func TestProxyWithItsOwnCertificate(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	ps := func(code int, text string, args ...string) {
		t.Helper()
		p := start(t, args[0], "ps", args...)
		if got, _ := p.exits(patience); got != code || !strings.Contains(p.output(), text) {
			t.Fatalf("ps %v: exit code %d, want %d and %q", args, got, code, text)
		}
	}
	port, at := ports.Free(t, 3)
	behindProxy := func(scheme string, i int, flags ...string) string {
		args := append([]string{"broker", "--dir", path(scheme), "--websocket", strconv.Itoa(port[i])}, flags...)
		start(t, "broker", "ps", args...).says("WebSocket at", patience)
		forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: scheme, Host: at[i]})
		forward.Transport = &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}
		proxy := httptest.NewUnstartedServer(forward)
		proxy.Config.ErrorLog = log.New(io.Discard, "", 0)
		proxy.StartTLS()
		t.Cleanup(proxy.Close)
		closed(t, os.WriteFile(path("ca.pem"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: proxy.Certificate().Raw}), 0o600))
		return "wss://" + proxy.Listener.Addr().String()
	}
	proxy := behindProxy("http", 0, "--port", "0")
	ps(1, "name its authority with --ca FILE", "jobs", "--nats", proxy)
	ps(0, "no jobs", "jobs", "--nats", proxy, "--ca", path("ca.pem"), "--token", userToken(t))

	ps(0, "", "keys", path("keys"), "--address", at[2])
	proxy = behindProxy("https", 1, "--port", strconv.Itoa(port[2]), "--keys", path("keys/broker"))
	ps(0, "", "keys", path("keys"), "--add", "near")
	ps(1, "a proxy that terminates TLS needs files from", "doctor", "--creds", path("keys/near.creds"), "--nats", proxy)
	ps(0, "", "keys", path("keys"), "--add", "far", "--proxy", "--address", proxy)
	ps(0, "admits this client", "doctor", "--creds", path("keys/far.creds"), "--ca", path("ca.pem"))
}

// TestStoreWithoutMajority: a job that waits for the store points to tributary health, which finds the brokers to start.
func TestStoreWithoutMajority(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newTrio(t, "", false)
	r := newRigAt(t, smallJob(t, "servers=1", "workers=1"), c.urls[0])
	r.until("its coordinator answers", func(s *watch.Status) bool { return s.State == watch.Waiting })
	c.kill(1, 2)
	r.worker("w", "--wait", "5m")
	r.until("it waits for the store", func(s *watch.Status) bool {
		return s.WaitingFor != nil && strings.Contains(s.WaitingFor.Hint, "Check each broker with tributary health")
	})
	if code, _ := start(t, "health", "ps", "health", "--dir", c.store(1)).exits(patience); code == 0 {
		t.Error("a broker that is down is healthy")
	}
	c.start(1)
	r.until("the job finishes", func(s *watch.Status) bool { return s.State == watch.Finished })
	// The test's connection may have moved to the restarted broker, which the cleanup kills first.
	closed(t, r.nats.FlushTimeout(patience))
	r.nats.Close()
}
