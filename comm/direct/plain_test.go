package direct

import (
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"

	"tributary/comm"
)

// secureEndpoint runs an endpoint with TLS, whose broker has the token "secret".
func secureEndpoint(t *testing.T, trusts bool) *Endpoint {
	o := EndpointOptions{Credentials: Credentials{Token: "secret"}, Certificate: mustCertificate(t), TrustedNetwork: trusts}
	e, err := Listen("127.0.0.1:0", comm.NewMemory(), o)
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { e.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return e
}

func TestTLSIsSkippedOnlyIfAllAgree(t *testing.T) {
	for bits := range 16 {
		server, worker, job, token := bits&1 > 0, bits&2 > 0, bits&4 > 0, bits&8 > 0
		e := secureEndpoint(t, server)
		who := Client{Credentials: Credentials{Token: "secret"}, Job: "j", Worker: "w", TCP: true, TLS: true, TrustedNetwork: worker}
		if token {
			who.Access = e.Grant(AccessRequest{Job: "j", Name: "w", Plain: job})
		}
		c, err := Dial(t.Context(), e.Address(""), who)
		if err != nil {
			t.Fatal(err)
		}
		if c.encrypted() == (server && worker && job && token) {
			t.Errorf("server %v, worker %v, job %v, token %v: TLS is %v", server, worker, job, token, c.encrypted())
		}
		if line, _ := who.connect("nonce"); !c.encrypted() && strings.Contains(line, "secret") {
			t.Errorf("the broker's token travels without TLS: %s", line)
		}
		c.Close()
	}
}

// admitsPlain reports whether the endpoint answers a client that skips TLS and presents the given fields.
func admitsPlain(t *testing.T, e *Endpoint, fields string) bool {
	nc, err := net.Dial("tcp", e.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if _, err := greeting(nc); err != nil {
		t.Fatal(err)
	}
	fmt.Fprintf(nc, "CONNECT {%s}\r\nPING\r\n", fields)
	answer, _ := io.ReadAll(io.LimitReader(nc, 4)) // A refusal may reset the connection.
	return string(answer) == "PONG"
}

func TestTrustedNetworkRefusesStrangers(t *testing.T) {
	with := func(job, token string) string { return fmt.Sprintf(`"job":%q,"worker":"w","access":%q`, job, token) }
	for _, trusts := range []bool{false, true} {
		e := secureEndpoint(t, trusts)
		token := e.Grant(AccessRequest{Job: "j", Name: "w", Plain: true})
		deleted := e.Grant(AccessRequest{Job: "sites", Name: "w", Plain: true})
		secure := e.Grant(AccessRequest{Job: "sites", Name: "w"})
		if admitsPlain(t, e, with("j", token)) != trusts {
			t.Errorf("the flag is %v, but the admission of a worker differs", trusts)
		}
		for _, fields := range []string{"", `"auth_token":"secret"`, with("j", "0-unknown"+plainSuffix),
			with("sites", token), with("sites", secure), with("sites", secure+plainSuffix), with("sites", deleted)} {
			if admitsPlain(t, e, fields) {
				t.Errorf("the flag is %v, and {%s} is admitted without TLS", trusts, fields)
			}
		}
	}
}

func TestGreetingCannotSwitchTLSOff(t *testing.T) {
	for _, who := range []Client{{TrustedNetwork: true, Access: "0-token"}, {TrustedNetwork: true}, {Access: "0-token" + plainSuffix}} {
		near, far := net.Pipe()
		go fmt.Fprint(far, "INFO {\"tls_required\":false}\r\n")
		if _, _, err := meet(t.Context(), near, "", "fingerprint", who, lastWay); err == nil {
			t.Errorf("%+v continues without TLS", who)
		}
		near.Close()
	}
}

func TestJobWithTLSSharesNoPlainConnection(t *testing.T) {
	e := secureEndpoint(t, true)
	r := NewRouter(comm.NewMemory().Connect("w"), Client{TCP: true, TLS: true, TrustedNetwork: true}, e.opts.Logger)
	defer r.Close()
	for _, job := range []string{"plain", "sites"} {
		at, subject := place{member{job, "w"}, 0}, comm.ShardSubject(job, 0, "w")
		r.mu.Lock()
		r.routes[at] = &route{known: make(chan struct{})}
		r.mu.Unlock()
		r.learn(at, 0, e.Address(""), e.Grant(AccessRequest{Job: job, Name: "w", Plain: job == "plain"}), 1)
		eventually(t, "the worker connects", func() bool { return r.connTo(subject) != nil })
		if got := r.connTo(subject).encrypted(); got != (job == "sites") {
			t.Errorf("job %s: TLS is %v", job, got)
		}
	}
}
