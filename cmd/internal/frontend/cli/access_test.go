package cli

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nkeys"

	"tributary/comm"
	"tributary/comm/direct"
	"tributary/comm/wire"
	"tributary/internal/test/tier"
)

// jwtBroker is a broker whose users have JWTs. The workers' permissions are attached to a signing key of their account,
// which only the broker knows.
type jwtBroker struct {
	t        *testing.T
	broker   *server.Server
	resolver *server.MemAccResolver
	operator nkeys.KeyPair
	account  *jwt.AccountClaims
	workers  nkeys.KeyPair // signs the workers' JWTs
	own      nkeys.KeyPair // signs the servers' JWTs
}

func must[T any](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func newJWTBroker(t *testing.T) *jwtBroker {
	t.Helper()
	key, text := must[nkeys.KeyPair](t), must[string](t)
	s := &jwtBroker{t: t, resolver: &server.MemAccResolver{}, operator: key(nkeys.CreateOperator()), own: key(nkeys.CreateAccount()), workers: key(nkeys.CreateAccount())}
	s.account = jwt.NewAccountClaims(text(s.own.PublicKey()))
	scope := jwt.NewUserScope()
	scope.Key, scope.Role = text(s.workers.PublicKey()), "worker"
	scope.Template.Pub.Allow = jwt.StringList{"tb.*.shard.*.{{name()}}", "tb.*.coord.{{name()}}", "tb.*.alive.{{name()}}"}
	scope.Template.Sub.Allow = jwt.StringList{"tb.*.worker.{{name()}}", "tb.*.params", "tb.*.news"}
	s.account.SigningKeys.AddScopedSigner(scope)
	s.store()
	claims := must[*jwt.OperatorClaims](t)(jwt.DecodeOperatorClaims(text(jwt.NewOperatorClaims(text(s.operator.PublicKey())).Encode(s.operator))))
	s.broker = must[*server.Server](t)(server.NewServer(&server.Options{Host: "127.0.0.1", Port: -1, NoLog: true, NoSigs: true,
		TrustedOperators: []*jwt.OperatorClaims{claims}, AccountResolver: s.resolver}))
	go s.broker.Start()
	t.Cleanup(s.broker.Shutdown)
	if !s.broker.ReadyForConnections(10 * time.Second) {
		t.Fatal("no broker")
	}
	return s
}

func (s *jwtBroker) store() {
	s.t.Helper()
	if err := s.resolver.Store(s.account.Subject, must[string](s.t)(s.account.Encode(s.operator))); err != nil {
		s.t.Fatal(err)
	}
}

// user returns the flags with which a new user reaches the broker, and the user's public key.
func (s *jwtBroker) user(name string, signer nkeys.KeyPair) (b Broker, public string) {
	s.t.Helper()
	pair := must[nkeys.KeyPair](s.t)(nkeys.CreateUser())
	c := jwt.NewUserClaims(must[string](s.t)(pair.PublicKey()))
	c.Name, c.IssuerAccount = name, s.account.Subject
	if signer == s.workers {
		c.UserPermissionLimits = jwt.UserPermissionLimits{}
	}
	file := must[[]byte](s.t)(jwt.FormatUserConfig(must[string](s.t)(c.Encode(signer)), must[[]byte](s.t)(pair.Seed())))
	b = Broker{NATS: s.broker.ClientURL(), Creds: filepath.Join(s.t.TempDir(), name), Wait: 10 * time.Second}
	if err := os.WriteFile(b.Creds, file, 0o600); err != nil {
		s.t.Fatal(err)
	}
	return b, c.Subject
}

func (s *jwtBroker) revoke(public string) {
	s.t.Helper()
	s.account.Revoke(public)
	s.store()
	s.broker.UpdateAccountClaims(must[*server.Account](s.t)(s.broker.LookupAccount(s.account.Subject)), s.account)
}

// Only the broker decides what a worker may do. A direct connection needs a token that came through the broker, and
// allows the subjects that the worker has there. The worker's JWT does not open one. With TRIBUTARY_LONG, the test also
// checks that a revoked worker stops receiving messages after a while.
func TestBrokerJudges(t *testing.T) {
	s := newJWTBroker(t)
	log := slog.New(slog.DiscardHandler)
	asServer, _ := s.user("ps-1", s.own)
	asWorker, public := s.user("w", s.workers)
	node := must[*Link](t)(asServer.Connect(t.Context(), "ps-1", log))
	defer node.Close()
	far := node.Data
	e, address, err := node.Listen("127.0.0.1:0", asServer, Trust{}, log)
	if err != nil {
		t.Fatal(err)
	}
	go e.Run(t.Context()) // A failure would show in the checks below.
	through := make(chan string, 100)
	if _, err := node.Data.Subscribe("tb.j.shard.0.*", func(subject string, m *wire.Message) {
		if m.Kind == wire.AskAddress {
			node.Data.Publish(comm.WorkerSubject("j", m.Worker), &wire.Header{Kind: wire.Address, Job: "j", Text: address}, []byte(e.Admit("j", m.Worker)))
		} else {
			through <- comm.Sender(subject)
		}
		m.Release()
	}); err != nil {
		t.Fatal(err)
	}
	if err := node.Data.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	who, err := asWorker.login().Direct()
	if err != nil {
		t.Fatal(err)
	}
	if c, err := direct.Dial(t.Context(), address, direct.Client{Credentials: who}); err == nil {
		c.Close()
		t.Error("a JWT opens the endpoint")
	}
	worker := must[*Link](t)(Direct{Direct: "shared"}.Connect(t.Context(), asWorker, "w", log))
	defer worker.Close()
	heard := make(chan struct{}, 1000)
	for _, subject := range []string{comm.ParamsSubject("j"), comm.WorkerSubject("j", "w")} {
		if _, err := worker.Data.Subscribe(subject, func(_ string, m *wire.Message) { m.Release(); heard <- struct{}{} }); err != nil {
			t.Fatal(err)
		}
	}
	// The first tensor waits until the direct connection is open.
	if err := worker.Data.Publish("tb.j.shard.0.w", &wire.Header{Kind: wire.Push, Job: "j", Worker: "w"}, []byte{0, 0, 0, 0}); err != nil {
		t.Fatal(err)
	}
	<-through
	if out := far.Stats().MsgsIn; out != 1 {
		t.Errorf("%d messages came through the broker, want the question for the address alone", out)
	}
	cast := func() {
		if err := comm.Cast(node.Data, comm.ParamsSubject("j"), &wire.Header{Kind: wire.Params, Job: "j"}, make([]byte, 8), []string{comm.WorkerSubject("j", "w")}); err != nil {
			t.Fatal(err)
		}
	}
	cast()
	<-heard
	if !tier.IsLong() {
		return
	}
	s.revoke(public)
	every := time.NewTicker(100 * time.Millisecond)
	defer every.Stop()
	for last, began := time.Now(), time.Now(); ; {
		select {
		case <-every.C:
			cast()
		case <-heard:
			if last = time.Now(); last.Sub(began) > time.Minute {
				t.Fatal("it is revoked and reads on")
			}
		}
		if time.Since(last) > 5*time.Second {
			t.Logf("it read on for %v", last.Sub(began).Round(time.Second))
			return
		}
	}
}
