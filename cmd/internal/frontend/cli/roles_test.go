package cli

import (
	"bufio"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/comm/broker"
	"tributary/comm/credentials"
	"tributary/comm/direct"
	"tributary/comm/keys"
	"tributary/internal/server/cluster"
)

// rights says what workers may do with a route's subject.
type rights struct{ publish, subscribe, direct bool }

// workerRights states, independently of the code that derives the roles, what workers may do on each route. Every
// subject of comm.Routes needs an entry.
var workerRights = map[string]rights{
	"tb.JOB.shard.SHARD.FROM":       {publish: true, direct: true},
	"tb.JOB.coord.FROM":             {publish: true},
	"tb.JOB.alive.FROM":             {publish: true},
	"tb.JOB.worker.WORKER":          {subscribe: true, direct: true},
	"tb.JOB.params":                 {subscribe: true, direct: true},
	"tb.JOB.news":                   {subscribe: true},
	"tb.JOB.peer.WORKER.FROM":       {publish: true, subscribe: true},
	"tb.JOB.servers.FROM":           {},
	"tb.JOB.files.NODE.FROM":        {},
	"tb.JOB.stream.SHARD.NODE.FROM": {},

	"tb.JOB.board.SUBMISSION.READER.FROM": {publish: true, subscribe: true},
}

// attempt is one use of a subject.
type attempt struct {
	subject string
	publish bool
	route   string // "" for a subject outside comm.Routes
	// job is the subject's job, and name its sender if the attempt publishes and its receiver otherwise.
	job, name string
}

// routeAttempts returns the uses of every route in two jobs, by several senders and for several receivers.
func routeAttempts(t *testing.T) []attempt {
	all := map[attempt]bool{}
	for _, r := range comm.Routes {
		if _, ok := workerRights[r.Subject]; !ok {
			t.Errorf("the route %s has no role: add it to workerRights", r.Subject)
		}
		for _, job := range []string{"own", "other", "*"} {
			for _, from := range []string{"site", "rival", comm.Coordinator, "*"} {
				for _, to := range []string{"site", "rival", "*"} {
					subject := strings.NewReplacer("JOB", job, "SHARD", "0", "FROM", from, "WORKER", to, "NODE", to).Replace(r.Subject)
					receiver := to
					if !strings.Contains(r.Subject, "WORKER") && !strings.Contains(r.Subject, "NODE") {
						receiver = "site"
					}
					all[attempt{subject, false, r.Subject, job, receiver}] = true
					if !strings.Contains(subject, "*") {
						all[attempt{subject, true, r.Subject, job, from}] = true
					}
				}
			}
		}
	}
	return slices.Collect(maps.Keys(all))
}

// otherAttempts returns the uses of every control endpoint of a server, of the JetStream API and of the system's subjects.
func otherAttempts(t *testing.T, link *Link) (all []attempt) {
	// The name makes the server's control subjects look like a worker's route in a job named ctl.
	node := must[*cluster.Node](t)(cluster.NewNode(cluster.Options{Name: "coord", Dir: t.TempDir(), Data: link.Data, Control: link.Control,
		Auth: authority.NewMemory(nil)}))
	service, err := node.Serve(link.NATS())
	if err != nil {
		t.Fatal(err)
	}
	defer service.Stop()
	subjects := []string{"tb.ctl.coord.heartbeat", "tb.ctl.coord.site", "tb.ctl.params", "tb.ctl.worker.site", comm.BrokerReady, comm.BrokerCount,
		"$SRV.PING", "_INBOX.x", "$JS.API.INFO", "$JS.API.STREAM.INFO.KV_tributary", "$JS.API.STREAM.DELETE.KV_tributary",
		"$JS.API.CONSUMER.CREATE.KV_tributary", "$JS.API.DIRECT.GET.KV_tributary", "$KV.tributary.key", "$SYS.REQ.CLAIMS.UPDATE"}
	for _, e := range service.Info().Endpoints {
		subjects = append(subjects, e.Subject)
	}
	for _, subject := range subjects {
		all = append(all, attempt{subject: subject}, attempt{subject: subject, publish: true})
	}
	return append(all, attempt{subject: ">"}, attempt{subject: "tb.>"}, attempt{subject: "tb.own.>"})
}

// allowedBy reports whether the holder of file should be allowed the attempt at a broker.
func (a attempt) allowedBy(file *credentials.File) bool {
	r := workerRights[a.route]
	switch {
	case file.Role == credentials.Administrator:
		return true
	case a.publish && !r.publish, !a.publish && !r.subscribe, file.Jobs != nil && a.job != "own":
		return false
	case file.Role == credentials.Pool:
		return a.name != comm.Coordinator
	}
	return a.name == file.Name
}

// Every role tries every subject at a real broker, and every kind of access token at a direct endpoint.
func TestRolesAgainstSubjects(t *testing.T) {
	options := keys.Options{Addresses: []string{"127.0.0.1"}} // the test dials the broker's own address
	folder := must[*keys.Folder](t)(keys.Create(t.TempDir(), options))
	defer folder.Close()
	b := must[*broker.Broker](t)(broker.Start(broker.Options{Keys: must[*keys.Broker](t)(keys.ReadBroker(folder.Path(keys.Brokers), time.Now()))}))
	defer b.Close()
	log, file := slog.New(slog.DiscardHandler), must[*credentials.File](t)
	asServer := Broker{NATS: b.URL(), Creds: folder.Path(keys.Server), Wait: time.Minute}
	link := must[*Link](t)(asServer.Connect(t.Context(), "server", log))
	defer link.Close()
	attempts := append(routeAttempts(t), otherAttempts(t, link)...)

	for _, f := range []*credentials.File{
		file(credentials.Read(folder.Path(keys.Server))), file(credentials.Read(folder.Path(keys.Operator))),
		file(folder.Add(keys.Party{Name: "site", Jobs: []string{"own"}})), file(folder.Add(keys.Party{Name: "rival"})),
		file(folder.Add(keys.Party{Name: "pool", Pool: true, Jobs: []string{"own"}})), file(folder.Add(keys.Party{Name: "wide", Pool: true})),
	} {
		nc := must[*nats.Conn](t)(nats.Connect(b.URL(), append(comm.CredsOptions(f, b.URL()), nats.Timeout(time.Minute),
			nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))...))
		for _, a := range attempts {
			if !a.publish && !strings.Contains(a.route, "WORKER") {
				a.name = f.Name // a broadcast is for every worker
			}
			before := nc.LastError()
			var err error
			if a.publish {
				err = nc.Publish(a.subject, nil)
			} else {
				err = must[*nats.Subscription](t)(nc.SubscribeSync(a.subject)).Unsubscribe()
			}
			if err = errors.Join(err, nc.FlushTimeout(time.Minute)); err != nil {
				t.Fatal(err)
			}
			if got := nc.LastError() == before; got != a.allowedBy(f) {
				t.Errorf("%s (%s) at the broker, publish %t on %s: allowed is %t", f.Name, f.Allows(), a.publish, a.subject, got)
			}
		}
		nc.Close()
	}

	// This endpoint has no TLS, so that the test can speak the protocol itself.
	e := must[*direct.Endpoint](t)(direct.Listen("127.0.0.1:0", comm.NewMemory(), direct.EndpointOptions{Allow: allowed,
		Credentials: must[direct.Credentials](t)(asServer.login().Direct())}))
	go e.Run(t.Context())
	for _, server := range []bool{false, true} {
		who := direct.Client{Name: "site", Job: "own", Worker: "site"}
		if server {
			who = who.AsServer("own", "")
		}
		conn := must[net.Conn](t)(net.Dial("tcp", e.Addr()))
		defer conn.Close()
		lines := bufio.NewScanner(conn)
		for i, a := range attempts {
			// Presenting the token again keeps it valid on a slow machine.
			token := e.Grant(direct.AccessRequest{Job: "own", Name: "site", Server: server})
			command := fmt.Sprintf("SUB %s %d\r\nUNSUB %[2]d", a.subject, i)
			if a.publish {
				command = "PUB " + a.subject + " 0\r\n"
			}
			fmt.Fprintf(conn, "CONNECT {\"job\":%q,\"worker\":%q,\"access\":%q}\r\n%s\r\nPING\r\n", who.Job, who.Worker, token, command)
			got := true
			for lines.Scan() && lines.Text() != "PONG" {
				got = got && !strings.HasPrefix(lines.Text(), "-ERR")
			}
			r := workerRights[a.route]
			want := r.direct && (a.publish && r.publish || !a.publish && r.subscribe)
			if server {
				want = a.route == "tb.JOB.files.NODE.FROM" || a.route == "tb.JOB.stream.SHARD.NODE.FROM"
			}
			want = want && a.job == "own" && a.name == "site" && !strings.Contains(a.subject, "*")
			if !server && a.publish { // An endpoint relays nodes' messages, but only under the token's own name.
				want = want || a.subject == "tb.own.peer.site.site" || a.subject == "tb.own.peer.rival.site"
			} else if !server {
				want = want || a.subject == "tb.own.peer.site.*"
			}
			if got != want {
				t.Errorf("token of a server %t, publish %t on %s: allowed is %t", server, a.publish, a.subject, got)
			}
		}
	}
}
