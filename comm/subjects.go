package comm

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"tributary/comm/wire"
)

// ValidToken returns an error if s is not a valid name for a job, worker or node. Names become tokens of NATS subjects.
func ValidToken(s string) error { return wire.CheckToken(s) }

// The subjects of a job. All tokens are names that ValidToken accepts. The
// sender's name is a token, so that a broker can bind it to the sender's key.

// ShardSubject returns the subject on which from (a worker, another shard or the coordinator) sends messages to a
// shard's owner.
func ShardSubject(job string, shard int, from string) string {
	return "tb." + job + ".shard." + strconv.Itoa(shard) + "." + from
}

// ShardAll returns the pattern that matches a shard's ShardSubject for all senders.
func ShardAll(job string, shard int) string { return ShardSubject(job, shard, "*") }

// WorkerSubject returns the subject of a worker's inbox.
func WorkerSubject(job, worker string) string { return "tb." + job + ".worker." + worker }

// PeerSubject returns the subject on which the worker from sends the messages of its nodes to another worker of a
// decentralized job. Pass "*" to match every sender.
func PeerSubject(job, worker, from string) string {
	return "tb." + job + ".peer." + worker + "." + from
}

// BoardSubject returns the subject on which the script from shares the results of evaluations with a reader. Pass "*" to
// match every sender.
func BoardSubject(job, submission, reader, from string) string {
	return "tb." + job + ".board." + submission + "." + reader + "." + from
}

// LastSaveSubject returns the subject on which the launcher from reports on the last save of a job. The permissions for
// boards cover it.
func LastSaveSubject(job, from string) string { return BoardSubject(job, "last", "launchers", from) }

// SeedSubject returns the subject on which the launcher from asks the one that has started the cluster for the run's
// seed. The permissions for boards cover it.
func SeedSubject(job, from string) string { return BoardSubject(job, "seed", "launchers", from) }

// SeedReplySubject returns the subject of the reply to that request. A worker's credentials allow no other inbox.
func SeedReplySubject(job, to string) string { return BoardSubject(job, "seed-reply", "launchers", to) }

// ParamsSubject returns the subject on which shards broadcast parameters to all workers.
func ParamsSubject(job string) string { return "tb." + job + ".params" }

// CoordSubject returns the subject on which from sends messages to the job's coordinator.
func CoordSubject(job, from string) string { return "tb." + job + ".coord." + from }

// CoordAll returns the pattern that matches CoordSubject for all senders.
func CoordAll(job string) string { return CoordSubject(job, "*") }

// AliveSubject returns the subject on which from sends heartbeats to the job's coordinator. It carries nothing else, so
// that heartbeats are not delayed.
func AliveSubject(job, from string) string { return "tb." + job + ".alive." + from }

// AliveAll returns the pattern that matches AliveSubject for all senders.
func AliveAll(job string) string { return AliveSubject(job, "*") }

// ServersSubject returns the subject on which the server from sends heartbeats to all other servers. Pass "*" to match
// every sender.
func ServersSubject(job, from string) string { return "tb." + job + ".servers." + from }

// FilesSubject returns the subject on which from sends pieces of checkpoint files, and requests for them, to the server
// node.
func FilesSubject(job, node, from string) string { return "tb." + job + ".files." + node + "." + from }

// StreamSubject returns the subject on which the server from sends the messages of a shard's replication stream to the
// server node. Pass "*" to match every sender.
func StreamSubject(job string, shard int, node, from string) string {
	return "tb." + job + ".stream." + strconv.Itoa(shard) + "." + node + "." + from
}

// StreamsSubject returns the pattern that matches StreamSubject for all shards.
func StreamsSubject(job, node, from string) string {
	return "tb." + job + ".stream.*." + node + "." + from
}

// Sender returns the last token of a ShardSubject, CoordSubject or AliveSubject, which is the sender's name. It is as
// trustworthy as the broker's permissions.
func Sender(subject string) string { return subject[strings.LastIndexByte(subject, '.')+1:] }

// Coordinator is the coordinator's sender name in subjects. Workers cannot use it.
const Coordinator = "coordinator"

// ShardSender returns the sender name that a shard's owner uses in subjects.
func ShardSender(shard int) string { return "shard-" + strconv.Itoa(shard) }

// ReservedWorker reports whether name is reserved for the coordinator or a shard, so that no worker may use it.
func ReservedWorker(name string) bool {
	return name == Coordinator || strings.HasPrefix(name, "shard-")
}

// DecisionsSubject returns the subject on which the coordinator broadcasts its decisions.
func DecisionsSubject(job string) string { return "tb." + job + ".news" }

// checkSubject returns an error if subject is not a valid NATS subject. Wildcards are allowed only if pattern is true.
func checkSubject(subject string, pattern bool) error {
	blank := strings.ContainsAny(subject, " \t\r\n")
	for rest, more := subject, true; more; {
		var token string
		token, rest, more = strings.Cut(rest, ".")
		wild := token == "*" || token == ">"
		if token == "" || blank || wild && !pattern || token == ">" && more {
			return fmt.Errorf("invalid subject %q", subject)
		}
	}
	return nil
}

// MatchesAny reports whether a subject matches one of some patterns.
func MatchesAny(patterns []string, subject string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return matches(p, subject) })
}

// matches reports whether a subject matches a pattern with * and >. It compares bytes, not tokens, because a server calls
// it for every message and subscription.
func matches(pattern, subject string) bool {
	at := 0
	for i := range len(pattern) {
		c := pattern[i]
		wild := (c == '*' || c == '>') && (i == 0 || pattern[i-1] == '.') && (i+1 == len(pattern) || pattern[i+1] == '.')
		switch {
		case wild && c == '>':
			return true
		case wild:
			for at < len(subject) && subject[at] != '.' {
				at++
			}
		case at < len(subject) && subject[at] == c:
			at++
		default:
			return false
		}
	}
	return at == len(subject)
}
