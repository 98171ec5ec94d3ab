package authority_test

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"tributary/cluster/authority"
	"tributary/cluster/authority/authoritytest"
	"tributary/comm/broker"
	"tributary/internal/ports"
)

// trio is a cluster of three brokers, whose names are their indexes.
type trio [3]*testBroker

func startTrio(t *testing.T) (c trio) {
	free, addresses := ports.Free(t, 6)
	for i := range c {
		c[i] = &testBroker{t: t, o: broker.Options{Name: strconv.Itoa(i), Port: free[3+i], StoreDir: t.TempDir(),
			Cluster: broker.Cluster{Name: "c", Size: 3, Port: free[i], Routes: addresses[:3]}}}
		c[i].start()
		t.Cleanup(c[i].stop)
	}
	return c
}

func inParallel(t *testing.T, test func(t *testing.T)) {
	t.Parallel()
	test(t)
}

func TestThreeBrokers(t *testing.T) {
	t.Parallel()
	c := startTrio(t)
	var buckets atomic.Int64
	authoritytest.Run(t, func(t *testing.T) authority.Authority {
		n := buckets.Add(1)
		return open(t, c[n%3].connect(t), authority.JetStreamOptions{Bucket: fmt.Sprint("b", n)})
	}, inParallel)
}

// A watch of a replicated bucket learns of changes from their writers, and seldom asks while nothing changes.
func TestIdleWatchSeldomAsks(t *testing.T) {
	if testing.Short() {
		t.Skip("SKIPPED: a watch on three brokers runs without -short")
	}
	t.Parallel()
	c := startTrio(t)
	nc, observer := c[0].connect(t), c[0].connect(t)
	a, writer := open(t, nc, authority.JetStreamOptions{}), open(t, observer, authority.JetStreamOptions{})
	entries, err := a.Watch(t.Context(), "job.")
	if err != nil {
		t.Fatal(err)
	}
	<-entries // the marker
	began, before := time.Now(), nc.Stats().OutMsgs
	poll(t, "the watch has asked six times", func() bool { return nc.Stats().OutMsgs-before >= 6 })
	if took := time.Since(began); took < time.Second { // a slow machine only makes it longer
		t.Errorf("six requests in %v", took)
	}
	announced, err := observer.SubscribeSync("$KV.tributary.changed.job.a")
	if err != nil {
		t.Fatal(err)
	}
	rev := cas(t, writer, authority.Op{Key: "job.a"})
	if _, err := announced.NextMsg(time.Minute); err != nil {
		t.Errorf("the change was not announced: %v", err)
	}
	if e := <-entries; e.Revision != rev {
		t.Errorf("got %+v, want revision %d", e, rev)
	}
}

// TestReopen: a new store repeats no revision of the lost one.
func TestReopen(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	a := open(t, b.connect(t), authority.JetStreamOptions{})
	before := cas(t, a, authority.Op{Key: "k"})
	b.stop()
	b.wipe()
	b.start()
	if _, err := a.Get(t.Context(), "k"); !errors.Is(err, authority.ErrStoreLost) {
		t.Fatalf("Get = %v, want %v", err, authority.ErrStoreLost)
	}
	next, err := a.Reopen(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer next.Close()
	if after := cas(t, next, authority.Op{Key: "k"}); after <= before {
		t.Errorf("revision %d after %d", after, before)
	}
}

// A listing ends although its keys change faster than they can be read one by one, as the leases of many servers do.
func TestListOfBusyKeys(t *testing.T) {
	if testing.Short() {
		t.Skip("SKIPPED: a listing on three brokers runs without -short")
	}
	t.Parallel()
	c := startTrio(t)
	writer := open(t, c[0].connect(t), authority.JetStreamOptions{})
	var leases []authority.Lease
	for i := range 3 {
		lease, err := writer.Lease(t.Context(), fmt.Sprint("node.", i), nil, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		leases = append(leases, lease)
	}
	p, nc := c[0].through(t)
	reader := open(t, nc, authority.JetStreamOptions{})
	p.set(func(toServer bool, b []byte) bool { // Every read is overtaken by a renewal.
		return !toServer || !bytes.Contains(b, []byte("MSG.GET")) || leases[0].Renew(t.Context()) == nil
	})
	if entries, err := reader.List(t.Context(), "node."); err != nil || len(entries) != len(leases) {
		t.Errorf("%d entries, %v", len(entries), err)
	}
}
