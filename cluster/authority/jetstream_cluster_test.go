package authority_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"tributary/cluster/authority"
	"tributary/comm/broker"
	"tributary/internal/base/runstore"
	"tributary/internal/test/authoritytest"
	"tributary/internal/test/ports"
	"tributary/internal/test/tier"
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

// The launchers and their models count brokers by [runstore.Elects]. Each letter of a case is a broker that has kept its
// replica, has lost it, or stays away.
func TestElectionsFollowTheLaunchersRule(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, brokers := range []string{"kk-", "kl-", "kll", "kkk--", "kkl--", "kkll-", "kklll"} {
		t.Run(brokers, func(t *testing.T) {
			t.Parallel()
			size := len(brokers)
			free, addresses := ports.Free(t, 2*size)
			all := make([]*testBroker, size)
			for i := range all {
				all[i] = &testBroker{t: t, o: broker.Options{Name: strconv.Itoa(i), Port: free[size+i], StoreDir: t.TempDir(),
					Cluster: broker.Cluster{Name: runstore.ClusterName(1, size), Size: size, Port: free[i], Routes: addresses[:size], FixedNames: true}}}
				all[i].start()
				t.Cleanup(all[i].stop)
			}
			var a *authority.JetStream
			nc := all[0].connect(t)
			poll(t, "the store exists", func() bool {
				a, _ = authority.OpenJetStream(t.Context(), nc, authority.JetStreamOptions{})
				return a != nil
			})
			defer a.Close()
			cas(t, a, authority.Op{Key: "before"})
			for _, b := range all {
				poll(t, "a broker has its replica", func() bool { return b.b.Ready() == nil })
			}
			for _, b := range all {
				b.stop()
			}
			for i, b := range all {
				if brokers[i] == 'l' {
					b.wipe()
				}
				if brokers[i] != '-' {
					b.start()
				}
			}
			want := runstore.Elects(size, size-strings.Count(brokers, "-"), strings.Count(brokers, "k"))
			patience := 30 * time.Second // Several elections fit into it.
			if want {
				patience = 3 * time.Minute
			}
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			_, err := a.Get(ctx, "before")
			for errors.Is(err, authority.ErrUnavailable) && ctx.Err() == nil {
				_, err = a.Get(ctx, "before")
			}
			if (err == nil) != want {
				t.Errorf("the rule says %v, and a read returns %v", want, err)
			}
		})
	}
}
