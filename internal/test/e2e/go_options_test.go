package e2e

import (
	"context"
	"strconv"
	"strings"
	"testing"

	"tributary/cluster/gossip"
	"tributary/comm"
	"tributary/comm/broker"
	"tributary/comm/direct"
	"tributary/comm/keys"
	"tributary/internal/client"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/privacy"
	"tributary/internal/research/estimate"
	"tributary/internal/server/cluster"
	"tributary/internal/sim/federated"
	"tributary/internal/test/ports"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/objective"
	"tributary/sim/local"
	"tributary/worker"
	"tributary/world"
)

func errorOf[T any](_ T, err error) error { return err }

// Options that are left out either have a default, or cause an error that says what is missing.
func TestOptionsThatAreLeftOut(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	node, err := cluster.NewNode(cluster.Options{Name: "ps-1", Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	named := worker.Options{Job: "job", Name: "worker"}
	for _, c := range []struct {
		name, want string
		call       func() error
	}{
		{"client", "worker name", func() error { return errorOf(client.Join(ctx, client.Options{})) }},
		{"worker", "no connection", func() error { return errorOf(worker.Run(ctx, named)) }},
		{"synthetic", "no connection", func() error { return errorOf(worker.Synthetic(ctx, named, 0, false)) }},
		{"site", "SiteOptions.Open", func() error { return errorOf(worker.RunSite(ctx, worker.SiteOptions{Options: named})) }},
		{"new node", "node name", func() error { return errorOf(cluster.NewNode(cluster.Options{})) }},
		{"node", "Data, Control and Auth", func() error { return node.Run(ctx) }},
		{"member", "name", func() error { return errorOf(gossip.New(gossip.Options{})) }},
		{"guest", "Join", func() error { return errorOf(new(gossip.Guest).Nodes(ctx)) }},
		{"keys", "", func() error { return errorOf(keys.Create(t.TempDir(), keys.Options{})) }},
		{"aggregation", "", func() error { return errorOf(aggregate.New[float32](aggregate.Config{}, 2)) }},
		{"estimate", "", func() error { return errorOf(estimate.New(estimate.Config{})) }},
		{"objective", "", func() error { return errorOf(objective.New(objective.Config{})) }},
		{"privacy", "", func() error { return errorOf(privacy.NewPlan(privacy.Settings{})) }},
		{"world", "", func() error { return errorOf(world.NewSource(world.Config{}, nil, 0)) }},
		{"simulation", "Custom.Record", func() error {
			_, _, err := federated.RunCustom(ctx, federated.Custom{}, federated.Options{}, nil)
			return err
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			defer func() {
				if cause := recover(); cause != nil {
					t.Errorf("the call panics: %v", cause)
				}
			}()
			if err := c.call(); c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("got %v, want an error with %q", err, c.want)
			}
		})
	}
}

func TestGuestWithoutALogger(t *testing.T) {
	t.Parallel()
	p := start(t, "broker", "ps", "broker", "--port", "0", "--dir", t.TempDir(), "--gossip", "127.0.0.1:0")
	await(t, patience, say("no address"), func() bool { return gossipAt.MatchString(p.output()) })
	guest := gossip.Guest{Join: gossipAt.FindStringSubmatch(p.output())[1:]}
	await(t, patience, say("the guest finds no member"), func() bool {
		nodes, _ := guest.Nodes(t.Context())
		return len(nodes) == 1
	})
}

func TestConnectByAddress(t *testing.T) {
	t.Parallel()
	b, err := broker.Start(broker.Options{Token: "secret"})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	for mode, wantDirect := range map[string]bool{"": true, "off": false} {
		link, err := gossip.Connect(t.Context(), gossip.ConnectOptions{NATS: b.URL(), Token: "secret", Direct: mode})
		if err != nil {
			t.Fatal(err)
		}
		if _, isDirect := link.Data.(*direct.Router); isDirect != wantDirect || link.Close() != nil {
			t.Errorf("with Direct %q, tensors travel over a %T, or it does not close", mode, link.Data)
		}
	}
	if _, err := gossip.Connect(t.Context(), gossip.ConnectOptions{NATS: b.URL(), Token: "wrong"}); err == nil {
		t.Error("a wrong token connects")
	}
}

func TestConnectWithCredentials(t *testing.T) {
	t.Parallel()
	port, address := ports.Free(t, 1)
	k := newKeyed(t, job.Default(), address[0])
	k.startBroker("broker", "--port", strconv.Itoa(port[0]))
	link, err := gossip.Connect(t.Context(), gossip.ConnectOptions{Creds: k.file("operator")})
	if err != nil {
		t.Fatal(err)
	}
	defer link.Close()
	if _, err := comm.Raw(link.Control).TLSConnectionState(); err != nil || comm.CredsOf(link.Data) == nil {
		t.Errorf("the link lacks TLS or the credentials: %v", err)
	}
}

// The servers would store a gradient as the node's parameters.
func TestDecentralizedJobRefusesAGradient(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	spec, err := jobfile.Parse([]byte(`{name: nodes, workers: 1, model: {kind: tensors, tensors: [{name: x, shape: [1]}]},
 data: {name: none}, decentralized: {rule: dsgd, nodes: 4}}`))
	check(err)
	servers, err := local.Start(ctx, local.Options{})
	check(err)
	defer servers.Close()
	check(errorOf(servers.Submit(ctx, job.NewRecord(spec, nil))))
	conn := servers.Connect("worker")
	defer conn.Close()
	w, err := client.Join(ctx, client.Options{Conn: conn, Job: "nodes", Worker: "worker"})
	check(err)
	defer w.Close()
	work, err := w.Pull(ctx)
	check(err)
	c := client.Contribution{Rank: work.Ranks[0], Step: work.Step, Version: work.Version, Grad: []float32{1}}
	if err := w.Push(ctx, c); err == nil || !strings.Contains(err.Error(), "RunRounds") {
		t.Fatalf("the push of a gradient returns %v", err)
	}
	c.State = w.Plan().Network.FirstState(c.Grad) // A program that mixes the messages itself keeps working.
	check(w.Push(ctx, c))
}
