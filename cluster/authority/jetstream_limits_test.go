package authority_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"tributary/cluster/authority"
	"tributary/internal/test/quotatest"
)

// limitedAccount connects to a new account with the given JetStream limits.
func limitedAccount(t *testing.T, limits string) *nats.Conn {
	nc, err := nats.Connect(quotatest.Start(t, "jetstream {"+limits+"}"), nats.Timeout(patience))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return nc
}

func TestStoreHasASizeOnlyOnDemand(t *testing.T) {
	t.Parallel()
	for limits, want := range map[string]int64{
		"max_file: 100MB": -1,
		"max_bytes_required: true, max_file: 100MB":            50 << 20,
		"max_bytes_required: true, disk_max_stream_bytes: 3MB": 3 << 20,
		"max_bytes_required: true":                             256 << 20, // The server has less than twice as much.
	} {
		nc := limitedAccount(t, limits)
		a := open(t, nc, authority.JetStreamOptions{Limit: patience})
		cas(t, a, authority.Op{Key: "a", Value: []byte("1")})
		js, _ := jetstream.New(nc) // Only options can fail.
		s, err := js.Stream(t.Context(), "KV_tributary")
		if err != nil {
			t.Fatalf("%s: %v", limits, err)
		}
		if got := s.CachedInfo().Config.MaxBytes; got != want {
			t.Errorf("%s: the store's size is %d, want %d", limits, got, want)
		}
	}
}

func TestLimitIsNamedWithoutWaiting(t *testing.T) {
	t.Parallel()
	for limits, want := range map[string]string{"max_streams: 1": "max_streams of 1", "max_bytes_required: true, max_file: 2MB": "max_file of 2097152"} {
		nc := limitedAccount(t, limits)
		open(t, nc, authority.JetStreamOptions{Bucket: "other", Limit: patience})
		_, err := authority.OpenJetStream(t.Context(), nc, authority.JetStreamOptions{Limit: patience})
		if err == nil || errors.Is(err, authority.ErrUnavailable) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want a lasting error with %q", limits, err, want)
		}
	}
}

func TestFullStoreRefusesAWholeBatchAndDropsNothing(t *testing.T) {
	t.Parallel()
	a := open(t, limitedAccount(t, "max_bytes_required: true, disk_max_stream_bytes: 1MB"), authority.JetStreamOptions{Limit: patience})
	value := make([]byte, 400<<10)
	cas(t, a, authority.Op{Key: "old", Value: value})
	var err error
	for limit := 100 * time.Millisecond; !errors.Is(err, authority.ErrFull); limit += limit / 2 { // A write retries until its limit.
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		_, err = a.Batch(ctx, []authority.Op{{Key: "a", Value: value}, {Key: "b", Value: value}})
		cancel()
		if err == nil || limit > patience {
			t.Fatalf("got %v, want a full store", err)
		}
	}
	if all, err := a.List(t.Context(), ""); err != nil || len(all) != 1 || all[0].Key != "old" {
		t.Errorf("the store has %d keys (%v), want only the old one", len(all), err)
	}
}

func TestReadersWithoutConsumers(t *testing.T) {
	t.Parallel()
	a := open(t, limitedAccount(t, "max_consumers: 1"), authority.JetStreamOptions{Limit: patience})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	_, first := a.Watch(ctx, "") // takes the only consumer
	changes, err := a.Watch(ctx, "")
	if err := errors.Join(first, err); err != nil {
		t.Fatal(err)
	}
	<-changes // the marker
	cas(t, a, authority.Op{Key: "a", Value: []byte("1")})
	if e := <-changes; e.Key != "a" {
		t.Errorf("the second watch has delivered %+v", e)
	}
	if all, err := a.List(ctx, ""); err != nil || len(all) != 1 {
		t.Errorf("the list is %v (%v)", all, err)
	}
}
