package keys

import (
	"slices"
	"strings"

	"github.com/nats-io/jwt/v2"

	"tributary/comm"
	"tributary/comm/credentials"
)

// roles lists the roles. Each has a scoped signing key, and the brokers apply its permissions to the users that it signed.
var roles = []credentials.Role{credentials.Administrator, credentials.Worker, credentials.Pool}

// controlJob is the token that follows "tb." in the subjects of the servers' control endpoints, in the place of a job's name.
const controlJob = "ctl"

// permissions returns the subject templates of a role, which it derives from [comm.Routes]. Workers may also ask
// for a broker's routes. They get no JetStream and no other requests: NATS does not check delivery and reply subjects
// against permissions.
func permissions(role credentials.Role) jwt.Permissions {
	var p jwt.Permissions
	if role == credentials.Administrator {
		return p
	}
	own := "{{name()}}"
	if role == credentials.Pool {
		own = "*"
	}
	for _, r := range comm.Routes {
		if r.From == comm.Workers {
			p.Pub.Allow.Add(template(r.Subject, "FROM", own))
			if role == credentials.Pool && strings.HasSuffix(r.Subject, ".FROM") {
				p.Pub.Deny.Add(template(r.Subject, "FROM", comm.Coordinator))
			}
		}
		if toWorkers(r) {
			p.Sub.Allow.Add(template(r.Subject, "WORKER", own))
		}
	}
	// The broker itself checks the reply subject of this one request.
	p.Pub.Allow.Add(comm.ReachPrefix + "*")
	p.Sub.Allow.Add(comm.ReachReplyPrefix + "*")
	// A file for all jobs has a wildcard in the place of the job's name.
	p.Pub.Deny.Add("tb." + controlJob + ".>")
	p.Sub.Deny.Add("tb." + controlJob + ".>")
	return p
}

// toWorkers reports whether workers receive a route's messages: its subject names a worker, a reader, or only the job.
func toWorkers(r comm.Route) bool {
	tokens := strings.Split(r.Subject, ".")
	return slices.Contains(tokens, "WORKER") || slices.Contains(tokens, "READER") ||
		!slices.ContainsFunc(tokens, func(t string) bool { return isPlaceholder(t) && t != "JOB" })
}

func isPlaceholder(token string) bool { return token[0] <= 'Z' }

// template converts a route's subject to a NATS permission template in which the placeholder bound has the given value.
func template(subject, bound, value string) string {
	tokens := strings.Split(subject, ".")
	for i, t := range tokens {
		switch {
		case t == "JOB":
			tokens[i] = "{{tag(job)}}"
		case t == bound:
			tokens[i] = value
		case isPlaceholder(t):
			tokens[i] = "*"
		}
	}
	return strings.Join(tokens, ".")
}

// lacksSubjects reports whether a role of the account lacks a subject that this version uses.
func lacksSubjects(account *jwt.AccountClaims) bool {
	for _, scope := range account.SigningKeys {
		user, ok := scope.(*jwt.UserScope)
		if !ok {
			continue
		}
		has, wants := user.Template.Permissions, permissions(credentials.Role(user.Role))
		if slices.ContainsFunc(wants.Pub.Allow, func(s string) bool { return !has.Pub.Allow.Contains(s) }) ||
			slices.ContainsFunc(wants.Sub.Allow, func(s string) bool { return !has.Sub.Allow.Contains(s) }) {
			return true
		}
	}
	return false
}
