// Command custom trains its own objective or environment on stock servers. It submits a job and then works for it.
// Copy this folder into your own module, and start one process for each worker:
//
//	custom -nats nats://127.0.0.1:4222 -name w1 name=walk world=hallway objective=ppo steps=200 workers=1
//
// The arguments are assignments to job fields, as for tributary submit --set.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/worker"
)

func main() {
	url := flag.String("nats", "nats://127.0.0.1:4222", "address of the broker")
	name := flag.String("name", "w1", "name of this worker, unique in the job")
	flag.Parse()
	if err := train(context.Background(), *url, *name, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func train(ctx context.Context, url, name string, assignments []string) error {
	spec := job.Default()
	if err := jobfile.Apply(spec, assignments...); err != nil {
		return err
	}
	rec, err := worker.NewRecord(spec)
	if err != nil {
		return err
	}
	conn, err := comm.DialNATS(ctx, comm.Options{URL: url, Name: name, Wait: time.Minute})
	if err != nil {
		return err
	}
	defer conn.Close()
	store, err := authority.OpenJetStream(ctx, comm.Raw(conn), authority.JetStreamOptions{})
	if err != nil {
		return err
	}
	defer store.Close()

	// Submit records what servers need to know of the workload. Submitting the same job again changes nothing.
	if _, err := admin.Submit(ctx, store, rec); err != nil {
		return err
	}
	result, err := worker.Run(ctx, worker.Options{Data: conn, Control: conn, Job: spec.Name, Name: name, Replace: true})
	if err != nil {
		return err
	}
	_, err = fmt.Printf("job %q %s\n", spec.Name, result.Ended)
	return err
}
