package e2e

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"tributary/internal/test/tier"
)

// refusesNewName starts a broker under another name in place of a dead one, whose disk is lost. The refusal must advise
// the given name.
func (c *trio) refusesNewName(lost int, advised string) {
	c.t.Helper()
	closed(c.t, os.RemoveAll(c.store(lost)))
	args := slices.Clone(c.args[lost])
	args[slices.Index(args, "--name")+1] = "new"
	renamed := start(c.t, "broker-new", "ps", args...)
	if code, _ := renamed.exits(patience); code == 0 || !strings.Contains(renamed.output(), fmt.Sprintf("--name %s and an empty --dir", advised)) {
		c.t.Fatalf("a broker under a new name exits with %d: %s", code, renamed.output())
	}
}

// idleFollower creates a store to which nothing is written, and returns a broker that does not lead it.
func (c *trio) idleFollower() int {
	nc := connect(c.t, strings.Join(c.urls[:], ","))
	js, err := jetstream.New(nc)
	closed(c.t, err)
	await(c.t, patience, say("a store with three replicas"), func() bool {
		_, err := js.CreateKeyValue(c.t.Context(), jetstream.KeyValueConfig{Bucket: "idle", Replicas: 3})
		return err == nil
	})
	return (leader(c.t, nc, "idle") + 1) % 3
}

// TestBrokerUnderNewName replaces the leader of three brokers by one with another name while the others elect its
// successor, and then follows the advice of its refusal.
func TestBrokerUnderNewName(t *testing.T) {
	tier.Long(t)
	c := newTrio(t, "", false)
	r := newRigAt(t, moving(t, "servers=1"), strings.Join(c.urls[:], ","))
	lost := leader(t, r.nats, "tributary")
	c.kill(lost)
	c.refusesNewName(lost, strconv.Itoa(lost))
	c.start(lost)
	c.kill((lost + 1) % 3)
	await(t, patience, say("the store outlives the next broker"), func() bool {
		code, _ := r.command("submit", "--set", "name=next", "--set", "servers=1", "--for-servers", "5s").exits(patience)
		return code == 0
	})
}

// TestIdleBrokerUnderNewName replaces a follower at once, while NATS still reports its replica as current.
func TestIdleBrokerUnderNewName(t *testing.T) {
	tier.Long(t)
	c := newTrio(t, "", false)
	lost := c.idleFollower()
	c.kill(lost)
	c.refusesNewName(lost, strconv.Itoa(lost))
}

// TestForgottenBrokerUnderNewName replaces a broker after a restart of the others, which then no longer know its name.
func TestForgottenBrokerUnderNewName(t *testing.T) {
	tier.Long(t)
	c := newTrio(t, "", false)
	c.idleFollower()
	c.kill(0, 1, 2)
	c.start(0, 1)
	c.refusesNewName(2, "ITS_NAME")
	c.start(2)
}
