package keys

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"tributary/comm"
	"tributary/comm/credentials"
)

// publishTimeout limits the one attempt to connect to a broker, and each request to it.
const publishTimeout = 5 * time.Second

// Unsent reports whether the revocations or roles have changed since a broker last confirmed them.
func (f *Folder) Unsent() bool { return f.registry.Unsent }

// Publish sends the revocations and roles to the brokers at urls, or at the cluster's addresses if urls is empty. The
// brokers disconnect revoked parties and pass the change on to the other brokers, also to those that start later.
// Publish fails if no broker confirms. Otherwise it returns one error for each broker that did not.
func (f *Folder) Publish(ctx context.Context, urls []string) (missed []error, err error) {
	if len(urls) == 0 {
		urls = f.registry.Addresses
	}
	system, err := f.systemUser()
	if err != nil {
		return nil, err
	}
	conns, errs, known := make([]*nats.Conn, len(urls)), make([]error, len(urls)), make([]*jwt.AccountClaims, len(urls))
	forEach := func(do func(i int)) {
		var wg sync.WaitGroup
		for i := range urls {
			if errs[i] == nil {
				wg.Go(func() { do(i) })
			}
		}
		wg.Wait()
	}
	forEach(func(i int) {
		if conns[i], errs[i] = nats.Connect(urls[i], connectOptions(system, urls[i])...); errs[i] == nil {
			known[i], errs[i] = f.lookUp(ctx, conns[i])
		}
	})
	for _, nc := range conns {
		defer nc.Close() // nc may be nil
	}
	if err := f.catchUp(known); err != nil {
		return nil, err
	}
	forEach(func(i int) { errs[i] = f.send(ctx, conns[i]) })
	var reasons []string
	for i, err := range errs {
		if err != nil {
			missed = append(missed, fmt.Errorf("%s: %w", comm.Redact(urls[i]), err))
			reasons = append(reasons, missed[len(missed)-1].Error())
		}
	}
	if len(missed) == len(urls) {
		return nil, fmt.Errorf("no broker has confirmed the change (%s)", strings.Join(reasons, "; "))
	}
	f.registry.Unsent = false
	return missed, f.save()
}

func connectOptions(file *credentials.File, urls string) []nats.Option {
	own := []nats.Option{nats.Name("keys"), nats.NoReconnect(), nats.Timeout(publishTimeout)}
	return slices.Concat(comm.CredsOptions(file, urls), comm.ProxyOptions(urls), own)
}

// Connect returns an administrator's connection to a broker at urls, or at the cluster's addresses if urls is empty. Its
// credentials are never stored.
func (f *Folder) Connect(urls []string) (*nats.Conn, error) {
	file := &credentials.File{Name: Operator, Role: credentials.Administrator}
	if _, err := f.sign(file); err != nil {
		return nil, err
	}
	at := cmp.Or(strings.Join(urls, ","), strings.Join(file.Addresses, ","))
	return nats.Connect(at, connectOptions(file, at)...)
}

// systemUser returns credentials for the brokers' system account. They are never stored.
func (f *Folder) systemUser() (*credentials.File, error) {
	user, err := newSigner(nkeys.PrefixByteUser)
	if err != nil {
		return nil, err
	}
	token, err := jwt.NewUserClaims(user.public).Encode(f.secrets.System.pair)
	seed, seedErr := user.pair.Seed()
	return &credentials.File{JWT: token, Seed: string(seed), Addresses: f.registry.Addresses, Proxy: f.registry.Proxy, Authority: f.secrets.authority},
		cmp.Or(err, seedErr)
}

// lookUp returns the version of the cluster's account that a broker has.
func (f *Folder) lookUp(ctx context.Context, nc *nats.Conn) (*jwt.AccountClaims, error) {
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	reply, err := nc.RequestWithContext(ctx, "$SYS.REQ.ACCOUNT."+f.secrets.Account.public+".CLAIMS.LOOKUP", nil)
	if err != nil {
		return nil, err
	}
	claims, err := jwt.DecodeAccountClaims(string(reply.Data))
	if err != nil || claims.Issuer != f.secrets.Operator.public {
		return nil, errors.New("the broker does not know this cluster's account")
	}
	return claims, nil
}

// catchUp adopts the revocations that brokers have and the folder lacks, for example because it was put back from a
// backup. It makes the folder's account the latest version. Elements of known may be nil.
func (f *Folder) catchUp(known []*jwt.AccountClaims) error {
	own, err := jwt.DecodeAccountClaims(f.registry.Account)
	if err != nil {
		return fmt.Errorf("%s is damaged: %w", f.private(registryFile), err)
	}
	for _, theirs := range known {
		if theirs == nil {
			continue
		}
		for key := range theirs.Revocations {
			f.addRevoked(key)
		}
		for key, until := range retirements(theirs) {
			if _, known := f.registry.Retiring[key]; !known {
				f.retire(key, retiring{Until: until})
			}
		}
		if theirs.IssuedAt >= own.IssuedAt && !sameRules(theirs, own) {
			if err := waitUntilAfter(theirs.IssuedAt); err != nil {
				return err
			}
			if f.registry.Account, err = f.accountClaims().Encode(f.secrets.Operator.pair); err != nil {
				return err
			}
		}
	}
	return f.updateAccount()
}

// send sends the account to all brokers that nc reaches, and waits for the reply of the one that nc is connected to.
func (f *Folder) send(ctx context.Context, nc *nats.Conn) error {
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	replies, err := nc.SubscribeSync(nc.NewInbox())
	if err != nil {
		return err
	}
	if err := nc.PublishRequest("$SYS.REQ.CLAIMS.UPDATE", replies.Subject, []byte(f.registry.Account)); err != nil {
		return err
	}
	for {
		m, err := replies.NextMsgWithContext(ctx)
		if err != nil {
			return err
		}
		var reply struct {
			Server struct{ ID string }
			Error  *struct{ Description string }
		}
		switch err := json.Unmarshal(m.Data, &reply); {
		case err != nil:
			return err
		case reply.Server.ID != nc.ConnectedServerId():
		case reply.Error != nil:
			return errors.New(reply.Error.Description)
		default:
			return nil
		}
	}
}
