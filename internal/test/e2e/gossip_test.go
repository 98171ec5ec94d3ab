package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"tributary/internal/core/watch"
)

// crowd is a cluster whose processes find each other by gossip, encrypted and
// with a token.
type crowd struct {
	t      *testing.T
	dir    string
	join   []string          // where members gossip
	gossip map[string]string // the same by member
	all    []*proc           // every process so far
	at     map[string]*proc  // members: the newest of a name
}

var gossipAt = regexp.MustCompile(`msg=gossip node=\S+ addr=(\S+)`)

// run starts a command that knows the keys and where to join.
func (c *crowd) run(name, bin string, args ...string) *proc {
	c.t.Helper()
	args = append(args, "--gossip-key", "@"+filepath.Join(c.dir, "keys", "gossip.key"), "--token", "@"+filepath.Join(c.dir, "keys", "token"))
	if len(c.join) > 0 {
		args = append(args, "--join", strings.Join(c.join, ","))
	}
	p := start(c.t, name, bin, args...)
	c.all = append(c.all, p)
	return p
}

// member starts a broker or server, the first time on a free port, then on the
// same one with the same folder, and waits until it says where it gossips.
func (c *crowd) member(name string, args ...string) {
	c.t.Helper()
	where, again := c.gossip[name]
	if !again {
		where = "127.0.0.1:0"
	}
	p := c.run(name, "ps", append(args, "--name", name, "--dir", filepath.Join(c.dir, name), "--gossip", where)...)
	p.says("msg=gossip ", patience)
	await(c.t, patience, say("no address"), func() bool { return gossipAt.MatchString(p.output()) })
	c.at[name] = p
	if !again {
		c.gossip[name] = gossipAt.FindStringSubmatch(p.output())[1]
		c.join = append(c.join, c.gossip[name])
	}
}

func (c *crowd) broker()            { c.member("broker", "broker", "--port", "0") }
func (c *crowd) server(name string) { c.member(name, "serve", "--lease-ttl", "1s") }

func (c *crowd) kill(name string) {
	c.t.Helper()
	c.at[name].kill()
	c.at[name].exits(patience)
}

// until asks with a command again and again until it says something.
func (c *crowd) until(what string, args ...string) time.Duration {
	c.t.Helper()
	begin, out := time.Now(), ""
	await(c.t, patience, func() string { return "ps " + strings.Join(args, " ") + " does not say " + what + ":\n" + out }, func() bool {
		p := c.run("ask", "ps", args...)
		p.exits(patience)
		out = p.output()
		return strings.Contains(out, what)
	})
	return time.Since(begin)
}

// grows waits until the job has made n steps more.
func (c *crowd) grows(job string, n uint64) watch.Status {
	c.t.Helper()
	var from, now watch.Status
	await(c.t, patience, func() string { return fmt.Sprintf("the job goes on; now %+v", now) }, func() bool {
		p := c.run("status", "ps", "status", job, "--json")
		p.exits(patience)
		now = watch.Status{}
		if json.Unmarshal([]byte(p.output()), &now) != nil || now.State != "running" {
			return false
		}
		if from.State == "" || now.Timeline != from.Timeline {
			from = now
		}
		return now.Step >= from.Step+n
	})
	return now
}

// TestGossip: processes that know only where some members gossip train a model.
// Whoever is killed is named with its fate: servers, also the one that coordinates
// the job, and the broker, which comes back on another port.
func TestGossip(t *testing.T) {
	t.Parallel()
	c := &crowd{t: t, dir: t.TempDir(), gossip: map[string]string{}, at: map[string]*proc{}}
	keys := filepath.Join(c.dir, "keys")
	start(t, "keys", "ps", "keys", keys).succeeds()
	c.broker()
	c.server("ps-1")
	c.server("ps-2")
	spec := smallJob(t, "name=crowd", "steps=1000000", "servers=2", "workers=2", "optimizer.schedule={kind: constant}")
	c.run("submit", "ps", "submit", write(t, spec)).succeeds()
	workers := []*proc{c.run("w1", "worker", "run", "--job", "crowd", "--name", "w1"), c.run("w2", "worker", "run", "--job", "crowd", "--name", "w2")}
	c.grows("crowd", 3)
	for _, name := range []string{"ps-1", "ps-2"} { // one of them coordinates
		c.kill(name)
		took := c.until(name+" is dead. ", "status", "crowd")
		t.Logf("the death of %s is the reason of the wait after %v", name, took)
		c.until("dead for ", "nodes")
		c.server(name)
		c.grows("crowd", 3)
	}
	c.kill("broker")
	c.until("the broker, node broker at 127.0.0.1:", "status", "crowd", "--wait", "0s")
	c.broker()
	c.grows("crowd", 3)

	other := start(t, "other-key", "ps", "nodes", "--join", c.join[0], "--gossip-key", "MDEyMzQ1Njc4OWFiY2RlZg==")
	other.says("what answers at "+c.join[0]+" has another --gossip-key", patience)
	var nodes []struct {
		Name, Role, State string
		Shards            map[string][]int
	}
	list := c.run("nodes", "ps", "nodes", "--json")
	if err := json.Unmarshal([]byte(list.succeeds()), &nodes); err != nil || len(nodes) != 3 {
		t.Fatalf("%v: %s", err, list.output())
	}
	for _, n := range nodes {
		if n.State != "alive" || (n.Role == "server") != (len(n.Shards["crowd"]) > 0) {
			t.Errorf("listed: %+v", n)
		}
	}

	second := c.run("second", "ps", "broker", "--name", "second", "--port", "0", "--dir", filepath.Join(c.dir, "second"), "--gossip", "127.0.0.1:0")
	c.until("the cluster has several brokers, at ", "status", "crowd", "--wait", "0s")
	second.kill()
	c.until("second", "nodes") // still known, as dead
	c.until("stopped", "stop", "crowd")
	for _, w := range workers {
		w.succeeds()
	}
	for _, name := range []string{"gossip.key", "token"} {
		secret, err := os.ReadFile(filepath.Join(keys, name))
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range c.all {
			if strings.Contains(p.output(), strings.TrimSpace(string(secret))) {
				t.Errorf("%s prints %s", p.name, name)
			}
		}
	}
}
