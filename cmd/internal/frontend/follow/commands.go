package follow

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"tributary/cmd/internal/local/rundir"
	"tributary/comm"
	"tributary/internal/base/arguments"
	"tributary/internal/base/shell"
	"tributary/internal/core/watch"
	"tributary/job"
)

// WorkersHint returns a message that explains how to start workers for the job rec.
func (c *ClusterFlags) WorkersHint(rec *job.Record) string {
	switch registered := rec.Spec.HasRegisteredClients(); {
	case registered && rec.Spec.OwnWorkers():
		return "s" + watch.OwnClients[1:]
	case rec.Spec.HasSecureSum():
		return "start a client at each site with: " + c.clientCommand(rec) + " --key SITE.key --roster FILE"
	case registered:
		return "start a client at each site with: " + c.clientCommand(rec)
	case rec.Spec.HasOwnNodes():
		return "s" + watch.OwnNodes[1:]
	case rec.Spec.OwnWorkers():
		return "s" + watch.OwnWorkers[1:]
	}
	if c.hasRoles() {
		return fmt.Sprintf("start workers with: tributary worker run --job %s %s%s (tributary keys DIR --add NAME creates the file)", rec.Name, c.workerFlags(), CommandSuffix(rec.Spec))
	}
	return fmt.Sprintf("start workers with: tributary worker run --job %s %s%s", rec.Name, c.workerFlags(), CommandSuffix(rec.Spec))
}

// Addressed appends this cluster's connection flags to command, a command line to suggest to an administrator.
func (c *ClusterFlags) Addressed(command string) string { return command + " " + c.flags() }

// flags returns the address of the cluster and the flags for its login, with a placeholder for a token that is not in
// the environment.
func (c *ClusterFlags) flags() string {
	flags := c.At()
	for _, file := range [][2]string{{"--creds ", c.Creds}, {"--nkey ", c.NKey}, {"--ca ", c.CA}} {
		if file[1] != "" && !strings.HasPrefix(flags, file[0]) {
			flags += " " + file[0] + shell.Quote(file[1])
		}
	}
	if c.Token != "" && os.Getenv("TRIBUTARY_TOKEN") == "" {
		flags += " --token @FILE"
	}
	return flags
}

// workerFlags returns the connection flags of a worker. They name NAME.creds, never the administrator's credentials.
func (c *ClusterFlags) workerFlags() string {
	switch {
	case !c.hasRoles():
		return c.flags()
	case c.NATS != "":
		return "--creds NAME.creds --nats " + shell.Quote(comm.Redact(c.NATS))
	}
	return "--creds NAME.creds"
}

// Complete returns the verdict v about the job with the status s, with a command that works when it is pasted. The
// command reaches this cluster, and a run of `tributary up` is resumed by that command. rec is nil if it is unknown.
func (c *ClusterFlags) Complete(v watch.Verdict, s *watch.Status, rec *job.Record) watch.Verdict {
	if hint, command, ok := strings.Cut(v.Hint, ": tributary resume "); ok && v.Command == "" {
		v.Hint, v.Command = hint+":", "tributary resume "+command
	}
	_, options, resumes := strings.Cut(v.Command, " resume "+shell.Quote(s.Job))
	startsWorker := strings.Contains(v.Command, " worker run ")
	suffix := ""
	if rec != nil {
		suffix = CommandSuffix(rec.Spec)
	}
	switch {
	case resumes && isRunOfUp(s.Dir):
		v.Command = "tributary up --resume " + shell.Quote(s.Dir) + options + suffix
		if !s.Ended() && !strings.Contains(v.Hint, "stop") {
			v.Hint = strings.TrimSuffix(v.Hint, ":") + ", stop the run and enter:"
		}
	case v.Command == "" || !c.NamesCluster() && !startsWorker:
	case !c.NamesCluster():
		v.Command += suffix
	case startsWorker && rec != nil && rec.Spec.HasRegisteredClients():
		v.Command = c.clientCommand(rec)
	case startsWorker:
		v.Command += " " + c.workerFlags() + suffix
	default:
		v.Command = c.Addressed(v.Command)
	}
	v.Hint, v.Command = shell.Named(v.Hint), shell.Named(v.Command)
	return v
}

// isRunOfUp reports whether a `tributary up` is running in dir, the folder of a job's metrics.
func isRunOfUp(dir string) bool {
	return dir != "" && rundir.Exists(filepath.Join(dir, rundir.JobFile)) && rundir.Locked(dir)
}

// clientCommand returns the command that starts a federated client. With --creds, the file supplies the client's name.
func (c *ClusterFlags) clientCommand(rec *job.Record) string {
	if c.hasRoles() {
		return "tributary worker run --job " + rec.Name + " --data FILE " + c.workerFlags()
	}
	return c.Addressed("tributary worker run --job " + rec.Name + " --name SITE --data FILE")
}

// hasRoles reports whether workers and administrators of this cluster have different credentials files.
func (c *ClusterFlags) hasRoles() bool {
	file := c.CredsFile()
	return file != nil && file.Role != ""
}

// CommandSuffix returns " -- COMMAND" for a worker's command line if the job is a search that tunes COMMAND, or "".
func CommandSuffix(s *job.Spec) string {
	if !s.Search.RunsCommand() {
		return ""
	}
	return " -- " + arguments.Show(s.Search.Command)
}
