// Package doctor implements the command doctor, which checks the path from this machine to a cluster and says how to
// repair what it finds. It changes nothing in the cluster.
package doctor

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/netip"
	"os"
	"text/tabwriter"
	"time"

	"tributary/cmd/internal/frontend/cli"
	"tributary/comm"
	"tributary/comm/credentials"
	"tributary/internal/base/dialer"
)

// Cmd is the command `doctor`.
type Cmd struct {
	Job     string        `help:"Check the permissions for this job, and that it answers (default: the jobs in --creds)." placeholder:"NAME"`
	Name    string        `help:"Check the permissions for this worker name (default: the name in --creds)." placeholder:"NAME"`
	JSON    bool          `name:"json" help:"Print JSON."`
	Timeout time.Duration `help:"Timeout of each check." default:"3s"`
	cli.Broker
}

// The results of a check. Only a failure changes the exit code.
const (
	passed  = "ok"
	skipped = "skipped"
	warning = "warning"
	failure = "failure"
)

// finding is the result of one check. Unless the check passed, its message says what to do.
type finding struct {
	Status  string `json:"status"`
	Check   string `json:"check"`
	Target  string `json:"target,omitempty"` // the file, broker, job or server that was checked
	Message string `json:"message"`
}

type report []finding

func (r *report) add(status, check, target, format string, args ...any) {
	*r = append(*r, finding{status, check, target, fmt.Sprintf(format, args...)})
}

func (r report) count(status string) (n int) {
	for _, f := range r {
		if f.Status == status {
			n++
		}
	}
	return n
}

func (r report) print(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	for _, f := range r {
		if f.Target != "" {
			f.Message = f.Target + ": " + f.Message
		}
		fmt.Fprintf(w, "%s\t%s\t%s\n", f.Status, f.Check, f.Message)
	}
	return w.Flush()
}

// checker runs the checks of one command. Tests replace its clock and its resolver.
type checker struct {
	*Cmd
	now     func() time.Time
	resolve func(ctx context.Context, host string) ([]netip.Addr, error)
	file    *credentials.File // nil without --creds
}

// Run prints the findings, and returns an error if a check has failed.
func (c *Cmd) Run(ctx context.Context) error {
	r := (&checker{Cmd: c, now: time.Now, resolve: dialer.Lookup}).run(ctx)
	if err := ctx.Err(); err != nil {
		return err
	}
	var err error
	failed := r.count(failure)
	if c.JSON {
		err = json.NewEncoder(os.Stdout).Encode(struct {
			OK       bool   `json:"ok"`
			Findings report `json:"findings"`
		}{failed == 0, r})
	} else {
		err = r.print(cli.Out)
	}
	if err == nil && failed > 0 {
		return fmt.Errorf("%d of %d checks failed", failed, len(r)-r.count(skipped))
	}
	return err
}

// run runs the checks in order, and skips those that depend on a check that has failed.
func (c *checker) run(ctx context.Context) (r report) {
	if !c.checkCredentials(&r) {
		return r
	}
	members := c.checkGossip(ctx, &r)
	conn := c.checkBrokers(ctx, &r, c.addresses(members))
	if conn == nil {
		return r
	}
	defer conn.Close() // The error is ignored, because no pending message has to be delivered.
	if missing := comm.MissingRoutes(ctx, comm.Raw(conn)); missing != "" {
		r.add(warning, "routes", "", "%s; start any broker that is down, and open the route ports between them", missing)
	}
	c.checkWorker(ctx, &r, conn)
	if c.isAdministrator(&r, conn) && c.checkStore(ctx, &r, conn) {
		c.checkServers(ctx, &r, conn, members)
	}
	checkPayload(&r, comm.Raw(conn)) // By now the broker has announced the account's limit.
	return r
}

// checkCredentials reads the file --creds, and reports whether a connection can be tried.
func (c *checker) checkCredentials(r *report) bool {
	if c.Creds == "" {
		return true
	}
	var err error
	if c.file, err = credentials.Read(c.Creds); err != nil {
		r.add(failure, "credentials", "", "%v", err)
		return false
	}
	r.add(passed, "credentials", c.Creds, "the file allows %s", c.file.Allows())
	now, expires := c.now(), c.file.Expires
	switch err := c.file.Check(now); {
	case err != nil:
		r.add(failure, "expiry", "", "%v", err)
		return false
	case expires.IsZero():
		r.add(passed, "expiry", c.Creds, "the file does not expire")
	case now.After(expires):
		r.add(failure, "expiry", c.Creds, "the file expired at %s; ask its issuer for a new one", credentials.FormatTime(expires))
		return false
	case expires.Sub(now) > credentials.WarnBefore:
		r.add(passed, "expiry", c.Creds, "the file is valid until %s", credentials.FormatTime(expires))
	}
	for _, line := range c.file.Warnings(now) {
		r.add(warning, "credentials", "", "%s", line)
	}
	return true
}
