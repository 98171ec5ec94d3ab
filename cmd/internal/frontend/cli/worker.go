package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"tributary/cmd/internal/local/trials"
	"tributary/internal/builtin/dataset"
	"tributary/internal/client"
	"tributary/worker"
)

// WorkerRun is the command `worker run`.
type WorkerRun struct {
	Job        string        `help:"Name of the job to work for." required:"" placeholder:"NAME"`
	Name       string        `help:"Name of this worker, unique in the job (default: the name in --creds, or the host's name and a number)." placeholder:"NAME"`
	Replace    bool          `help:"Replace a live worker of the same name."`
	Stay       bool          `help:"When the job has stopped, halted or finished, wait until it runs again instead of exiting."`
	Patience   time.Duration `help:"Exit after waiting this long for work (default: 10m; in a search 24h; with --data or --stay no limit)." placeholder:"DURATION"`
	Data       string        `help:"Train on this file, as one client of a job with data.name: local. Its rows stay on this machine." placeholder:"FILE"`
	Encoding   string        `help:"Encoding of this worker's data file, such as windows-1252 (default: UTF-8, or the job's data.encoding)." placeholder:"NAME" env:"-"`
	Decimal    string        `help:"With --data: the file's decimal mark, if its cells leave that open." enum:",point,comma" default:"" placeholder:"MARK" env:"-"`
	AcceptLoss bool          `help:"With --data: train even if the job's schema drops a class, most words of a column, or a column that varies." env:"-"`
	Client     *int          `help:"With --data: register under this number (default: the lowest free one)." placeholder:"N"`
	Key        string        `help:"With --data, for a job with secure_sum: the file that site-key wrote." placeholder:"FILE"`
	Roster     string        `help:"With --key: this site's own copy of the roster." placeholder:"FILE"`
	Trials     string        `name:"trials-dir" help:"Folder for the output of the command after --, in a search that tunes it (default: runs/JOB/trials)." placeholder:"DIR"`
	EOF        bool          `name:"until-eof" help:"Exit when standard input ends." hidden:""`
	TrialCommand
	Direct
	Broker
	Log

	keys *client.SiteKeys // read from Key and Roster
}

// Run runs a worker until ctx is canceled or, without --stay, the job ends.
func (c *WorkerRun) Run(ctx context.Context) error {
	if err := c.checkClient(); err != nil {
		return err
	}
	ctx, cancel := UntilEOF(ctx, c.EOF)
	defer cancel()
	log := c.New()
	name := cmp.Or(c.Name, c.CredsFile().WorkerName(), DefaultName("worker"))
	if err := c.CredsFile().CheckWorker(c.Job, name); err != nil {
		return err
	}
	runner, err := c.TrialRunner(cmp.Or(c.Trials, filepath.Join("runs", c.Job, trials.Folder)))
	if err != nil {
		return err
	}
	if r, ok := runner.(*trials.Runner); ok {
		r.Say = func(text string) { fmt.Fprintln(Out, text) }
	}
	link, err := c.Direct.Connect(ctx, c.Broker, name, log)
	if err != nil {
		return err
	}
	work := c.work
	if c.Stay {
		work = c.workAndStay
	}
	onWait, stopReports := reportWaits(ctx, link, c.Job)
	res, err := work(ctx, worker.Options{Data: link.Data, Control: link.Control, Job: c.Job, Name: name, Replace: c.Replace,
		Logger: log, OnWait: onWait, JoinTimeout: c.Wait, Patience: c.Patience, Trials: runner, Encoding: c.Encoding})
	stopReports()
	if cerr := link.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return err
	}
	end := fmt.Sprintf("job %q %s", c.Job, res.Ended)
	if c.Stay { // The job may or may not be running.
		end = "stopped"
	} else if res.Ended == worker.Cancelled {
		end = fmt.Sprintf("stopped; job %q continues with its other workers", c.Job)
	}
	if _, err := fmt.Printf("%s: %s; %d gradients pushed\n", name, end, res.Pushed); err != nil {
		log.Debug("not printed", "err", err)
	}
	if res.Ended == worker.Cancelled { // The job goes on, so exit with an error: success would mean that it has ended.
		return ErrStopped
	}
	return nil
}

// checkClient checks the flags that make the worker a federated client with its own data, and reads its keys.
func (c *WorkerRun) checkClient() (err error) {
	switch {
	case c.Data == "" && c.Client != nil:
		return errors.New("--client is the number of a client with its own data: add --data FILE")
	case c.Data == "" && c.Key+c.Roster != "":
		return errors.New("--key and --roster belong to a site with its own data: add --data FILE")
	case c.Data == "" && (c.Decimal != "" || c.AcceptLoss):
		return errors.New("--decimal and --accept-loss belong to a site with its own data: add --data FILE")
	case c.Data == "":
		return nil
	case c.Name == "" && c.CredsFile().WorkerName() == "":
		return errors.New("a client is known by its name, also after a restart: add --name SITE")
	case c.Client != nil && *c.Client < 0:
		return fmt.Errorf("--client is %d: want 0 or more", *c.Client)
	}
	if _, err := os.Stat(c.Data); err != nil {
		return fmt.Errorf("--data: %w", err)
	}
	if c.Key+c.Roster != "" {
		c.keys, err = client.ReadSiteKeys(c.Key, c.Roster)
	}
	return err
}

// work runs a federated client that trains on the file --data, or an ordinary worker without that flag.
func (c *WorkerRun) work(ctx context.Context, o worker.Options) (worker.Result, error) {
	if c.Data == "" {
		return worker.Run(ctx, o)
	}
	res, err := worker.RunSite(ctx, worker.SiteOptions{Options: o, Client: c.Client, Keys: c.keys,
		Open: worker.OpenFileWith(c.Data, dataset.SiteOptions{Decimal: c.Decimal, Encoding: c.Encoding, AcceptLoss: c.AcceptLoss}, o.Logger)})
	return res.Result, err
}

// DefaultName returns a name that is derived from the host name and is unlikely to be in use.
func DefaultName(kind string) string {
	host, err := os.Hostname()
	if err != nil {
		host = kind
	}
	clean := []byte(host)
	for i, c := range clean {
		if c != '-' && (c < '0' || c > '9') && (c < 'A' || c > 'Z') && (c < 'a' || c > 'z') {
			clean[i] = '-'
		}
	}
	return fmt.Sprintf("%.40s-%s-%04x", clean, kind, rand.Uint32()&0xffff)
}
