package doctor

import (
	"errors"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"tributary/internal/base/quota"
)

const (
	mebibyte = 1 << 20
	// stockPayload is the max_payload of a NATS server that has no such setting.
	stockPayload = mebibyte
	// clusterReplicas is the number of replicas that a new store gets in a cluster, if the account allows them.
	clusterReplicas = 3
	// leastRoom is the number of free bytes below which a store counts as full.
	leastRoom = 16 << 10
)

// checkPayload reports an unusually low limit on the size of messages.
func checkPayload(r *report, nc *nats.Conn) {
	if most := nc.MaxPayload(); most < stockPayload {
		r.add(warning, "limits", "", "max_payload is %d bytes, so longer messages travel in parts, and a job with a longer record is refused; "+
			"raise it to 8MB for the server and the account", most)
	}
}

// checkRoomForStore reports whether the account's limits allow the first server to create the store.
func checkRoomForStore(r *report, account *jetstream.AccountInfo, clustered bool) bool {
	wanted := 1
	if clustered {
		wanted = clusterReplicas
	}
	replicas := wanted
	size, err := quota.Size(account, replicas)
	for errors.Is(err, quota.ErrReplicas) && replicas > 1 {
		replicas--
		size, err = quota.Size(account, replicas)
	}
	if err != nil {
		r.add(failure, "limits", "", "%v", err)
		return false
	}
	if replicas < wanted {
		r.add(warning, "limits", "", "the account has no JetStream tier R%d, so the store will not survive a broker's failure; ask its administrator for that tier", wanted)
	}
	if size != quota.Unlimited {
		r.add(passed, "limits", "", "the account demands a size for each stream (max_bytes_required), so the store will get up to %.1f MiB", float64(size)/mebibyte)
	}
	return true
}

// checkUsage compares an existing store and its account with their limits.
func checkUsage(r *report, account *jetstream.AccountInfo, store *jetstream.StreamInfo) {
	replicas := max(1, store.Config.Replicas)
	tier, _ := quota.Tier(account, replicas) // A missing tier has no limits to report.
	stored := tier.Store
	if len(account.Tiers) > 0 { // A tier's usage counts each replica, and its limit does not.
		stored /= uint64(replicas)
	}
	checkBytes(r, "the stream "+storeStream, "max_bytes", int64(store.State.Bytes), store.Config.MaxBytes)
	checkBytes(r, "the account", "max_file", int64(stored), tier.Limits.MaxStore)
	if most := tier.Limits.MaxConsumers; most > 0 && store.State.Consumers >= most {
		r.add(warning, "limits", "", "the store has reached the account's max_consumers of %d, so further servers notice new jobs up to 2 s later; raise that limit", most)
	}
}

func checkBytes(r *report, owner, setting string, used, limit int64) {
	if limit <= 0 {
		return
	}
	status, advice := passed, ""
	switch free := limit - used; {
	case free < leastRoom:
		status, advice = failure, "; raise that limit, because jobs wait for room"
	case free < limit/5:
		status, advice = warning, "; raise that limit, or delete finished jobs"
	}
	r.add(status, "limits", "", "%s uses %.1f of %.1f MiB (%s)%s", owner, float64(used)/mebibyte, float64(limit)/mebibyte, setting, advice)
}
