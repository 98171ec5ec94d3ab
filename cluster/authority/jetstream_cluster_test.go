package authority_test

import (
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"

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
	if testing.Short() {
		t.Skip("SKIPPED: the conformance suite on three brokers runs without -short")
	}
	t.Parallel()
	c := startTrio(t)
	var buckets atomic.Int64
	authoritytest.Run(t, func(t *testing.T) authority.Authority {
		n := buckets.Add(1)
		return open(t, c[n%3].connect(t), authority.JetStreamOptions{Bucket: fmt.Sprint("b", n)})
	}, inParallel)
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
