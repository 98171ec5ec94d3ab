// Command cluster joins a running cluster, as a federated site or as nodes of a decentralized job. Its
// model is a point that approaches the mean of all targets. The jobs are in sites.yaml and nodes.yaml.
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"log/slog"
	"os"

	"tributary/client"
	"tributary/cluster/gossip"
	"tributary/fedopt"
	"tributary/job"
	"tributary/job/plan"
	"tributary/measure"
	"tributary/worker"
)

var (
	address = flag.String("nats", "", "the broker's address")
	creds   = flag.String("creds", "", "a credentials file")
	name    = flag.String("name", "worker-1", "this process's name in the job")
	members []string
)

func main() {
	flag.Func("join", "a member of the cluster's gossip, as HOST:PORT", func(member string) error {
		members = append(members, member)
		return nil
	})
	flag.Parse()
	if err := run(context.Background(), flag.Arg(0)); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, kind string) error {
	if kind != "sites" && kind != "nodes" {
		return errors.New("name the job after the flags: sites or nodes")
	}
	link, err := gossip.Connect(ctx, gossip.ConnectOptions{
		NATS: *address, Join: members, Creds: *creds, Logger: slog.Default(),
		GossipKey: os.Getenv("GOSSIP_KEY"), Token: os.Getenv("TOKEN"),
	})
	if err != nil {
		return err
	}
	defer link.Close()
	if kind == "sites" {
		return runSite(ctx, link)
	}
	return runNodes(ctx, link)
}

// site trains on the data of one client or node, which is a single target.
type site struct{}

func targetOf(client int) float32 { return float32(2 * client) }

// Fit makes one step of SGD on the squared error.
func (site) Fit(_ context.Context, call worker.SiteCall, r *fedopt.Round[float32]) (measure.Answer, error) {
	miss := r.X[0] - targetOf(call.Client)
	r.Delta[0] = -0.5 * miss // the trained parameters minus r.X
	return measure.Answer{Examples: 1, Loss: float64(miss * miss)}, nil
}

// Evaluate returns the squared error of the common model.
func (site) Evaluate(_ context.Context, call worker.SiteCall, params []float32) (measure.Answer, error) {
	miss := params[0] - targetOf(call.Client)
	return measure.Answer{Examples: 1, Loss: float64(miss * miss)}, nil
}

// runSite takes part in the federated job as one client, until the job ends.
func runSite(ctx context.Context, link *gossip.Link) error {
	_, err := worker.RunSite(ctx, worker.SiteOptions{
		Options: worker.Options{Data: link.Data, Control: link.Control, Job: "sites", Name: *name},
		Open:    func(*job.Record, *plan.Worker) (worker.Site, error) { return site{}, nil },
	})
	return err
}

// runNodes trains the nodes that the decentralized job assigns to this process, until the job ends.
func runNodes(ctx context.Context, link *gossip.Link) error {
	var record *job.Record
	keepRecord := func(encoded []byte) (_ *plan.Worker, err error) {
		if record, err = job.DecodeRecord(encoded); err != nil {
			return nil, err
		}
		return plan.Open(encoded)
	}
	w, err := client.Join(ctx, client.Options{Conn: link.Data, Control: link.Control, Job: "nodes", Worker: *name, Open: keepRecord})
	if err == nil {
		defer w.Close()
		err = worker.ServeNodes(ctx, w, record, site{}, nil, nil)
	}
	if errors.Is(err, client.ErrDone) {
		return nil
	}
	return err
}
