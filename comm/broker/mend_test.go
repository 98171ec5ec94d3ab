package broker

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"tributary/comm"
)

// A store whose disk was full takes writes again once there is room, with all that it
// had, and says so meanwhile.
func TestDiskFull(t *testing.T) {
	disk := smallDisk(t, 8<<20)
	b := start(t, Options{StoreDir: filepath.Join(disk, "store")})
	nc, err := nats.Connect(b.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	kv, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "kv"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := kv.Put(t.Context(), "before", []byte("x")); err != nil {
		t.Fatal(err)
	}
	fill := filepath.Join(disk, "fill")
	if err := os.WriteFile(fill, make([]byte, 16<<20), 0o600); err == nil {
		t.Fatal("the disk is not full")
	}
	until := func(what string, cond func() bool) {
		t.Helper()
		tick := time.Tick(50 * time.Millisecond)
		for end := time.Now().Add(2 * time.Minute); !cond(); <-tick {
			if time.Now().After(end) {
				t.Fatalf("not within a minute: %s (%q)", what, comm.BrokerTrouble(nc))
			}
		}
	}
	until("it says that the disk is full", func() bool {
		js.PublishAsync("$KV.kv.during", make([]byte, 4096)) // has no answer
		return strings.HasPrefix(comm.BrokerTrouble(nc), "the broker cannot store: disk full")
	})
	if err := os.Remove(fill); err != nil {
		t.Fatal(err)
	}
	until("it stores again", func() bool { return comm.BrokerTrouble(nc) == "" })
	if _, err := kv.Put(t.Context(), "after", []byte("x")); err != nil {
		t.Error(err)
	}
	if e, err := kv.Get(t.Context(), "before"); err != nil || string(e.Value()) != "x" {
		t.Errorf("what was stored before: %v, %v", e, err)
	}
}
