package keys

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"tributary/comm"
	"tributary/comm/credentials"
)

// ErrExists is wrapped by [Folder.Add] for a name that already has a file.
var ErrExists = errors.New("already has credentials")

// Party describes the holder of a new file. The names [Server] and [Operator] are administrators, and all others workers.
type Party struct {
	Name string
	Jobs []string // nil means all jobs
	Pool bool     // may work under any name
	// OldUntil, in a renewal, is the time until which the old file works, rounded down to a second. The zero value
	// revokes it at once.
	OldUntil time.Time
	// Options without addresses give the party the cluster's addresses.
	Options
}

// party is what the folder remembers about an issued file, which may have been moved away.
type party struct {
	Key       string           `json:"key"`
	Role      credentials.Role `json:"role"`
	Jobs      []string         `json:"jobs,omitempty"`
	Addresses []string         `json:"addresses,omitempty"` // if they differ from the cluster's
	Proxy     bool             `json:"proxy,omitempty"`
	Valid     time.Duration    `json:"valid,omitempty"` // its lifetime; earlier releases did not record it
}

func parseAddress(address string, proxy bool) (string, error) {
	text, err := credentials.ParseAddress(address, proxy)
	if err != nil {
		return "", fmt.Errorf("--address %q: %w", comm.Redact(address), err)
	}
	if u, err := url.Parse(text); err != nil || net.ParseIP(u.Hostname()).IsUnspecified() {
		return "", fmt.Errorf("--address %q: want the name or address that other machines dial", address)
	}
	return text, nil
}

// Validate returns an error if no file can be issued for p.
func (p Party) Validate() error {
	if err := comm.ValidToken(p.Name); err != nil {
		return fmt.Errorf("the name %w", err)
	}
	if comm.ReservedWorker(p.Name) {
		return fmt.Errorf("the name %s is reserved for servers; choose another one", p.Name)
	}
	if p.role() == credentials.Administrator && (p.Pool || len(p.Jobs) > 0) {
		return fmt.Errorf("%s is an administrator, which --job and --pool cannot limit; choose another name", p.Name)
	}
	for _, job := range p.Jobs {
		if err := comm.ValidToken(job); err != nil {
			return fmt.Errorf("--job %w", err)
		}
		if job != strings.ToLower(job) {
			return fmt.Errorf("--job %s: the name of a job has no capital letters; try %s", job, strings.ToLower(job))
		}
		if job == controlJob {
			return fmt.Errorf("--job %s: workers may not use the subjects of that name; rename the job", job)
		}
	}
	_, err := p.normalized()
	return err
}

func (p Party) role() credentials.Role {
	switch {
	case p.Name == Server || p.Name == Operator || p.Name == Brokers:
		return credentials.Administrator
	case p.Pool:
		return credentials.Pool
	}
	return credentials.Worker
}

// Add writes the file of a new party. Running brokers accept it at once. The name of a revoked party may be used again.
func (f *Folder) Add(p Party) (*credentials.File, error) {
	if err := p.Validate(); err != nil {
		return nil, err
	}
	old, issued := f.registry.Parties[p.Name]
	if p.Name == Brokers || issued && !slices.Contains(f.registry.Revoked, old.Key) || !issued && !absent(f.Path(p.Name)) {
		return nil, fmt.Errorf("%s %w, and %s is kept; add --renew to replace them and revoke the old ones", p.Name, ErrExists, f.Path(p.Name))
	}
	if err := f.checkSize(p); err != nil {
		return nil, err
	}
	return f.issue(p)
}

// Renew replaces a party's file and revokes the old one; [Folder.Publish] tells the brokers. The new file has the
// jobs, role, addresses and lifetime of the old one unless p gives others. For [Brokers] it replaces the certificate,
// and returns no file.
func (f *Folder) Renew(p Party) (*credentials.File, error) {
	if err := p.Validate(); err != nil {
		return nil, err
	}
	if p.Valid = cmp.Or(p.Valid, min(f.lifetime(p.Name), MaxValid), MaxValid); p.Name == Brokers {
		return nil, f.writeBrokerFiles(Options{Valid: p.Valid}, true)
	}
	old, issued := f.registry.Parties[p.Name]
	if p.Pool = p.Pool || old.Role == credentials.Pool; len(p.Jobs) == 0 {
		p.Jobs = old.Jobs
	}
	if len(p.Addresses) == 0 {
		p.Addresses, p.Proxy = old.Addresses, old.Proxy
	}
	if err := f.checkSize(p); err != nil {
		return nil, err
	}
	var err error
	switch {
	case !issued || p.OldUntil.IsZero():
		err = f.Revoke(p.Name)
	case slices.Contains(f.registry.Revoked, old.Key):
		err = fmt.Errorf("the old file of %s is revoked, and cannot work any longer: leave out --overlap", p.Name)
	default:
		f.retire(old.Key, retiring{p.Name, p.OldUntil.Truncate(time.Second)})
		err = f.updateAccount()
	}
	if err != nil {
		return nil, err
	}
	return f.issue(p)
}

// lifetime returns for how long a party's file or the brokers' certificate was issued, or 0 if that is unknown.
func (f *Folder) lifetime(name string) time.Duration {
	if name == Brokers {
		c, err := tls.LoadX509KeyPair(f.brokerFile(certificateFile), f.brokerFile(certificateFile))
		if err != nil {
			return 0
		}
		return c.Leaf.NotAfter.Sub(c.Leaf.NotBefore) - backdate
	}
	valid := f.registry.Parties[name].Valid
	if file, err := credentials.Read(f.Path(name)); valid == 0 && err == nil {
		if claims, err := jwt.DecodeUserClaims(file.JWT); err == nil && claims.Expires > claims.IssuedAt {
			valid = time.Duration(claims.Expires-claims.IssuedAt) * time.Second
		}
	}
	return valid
}

// issue records a new file and then writes it, so that no file exists that cannot be revoked.
func (f *Folder) issue(p Party) (*credentials.File, error) {
	o, err := p.normalized()
	if err != nil {
		return nil, err
	}
	file := &credentials.File{Path: f.Path(p.Name), Name: p.Name, Role: p.role(), Jobs: p.Jobs, Expires: time.Now().Add(o.Valid).Truncate(time.Second),
		Addresses: o.Addresses, Proxy: o.Proxy}
	key, err := f.sign(file)
	if err != nil {
		return nil, err
	}
	f.registry.Parties[p.Name] = party{Key: key, Role: file.Role, Jobs: p.Jobs, Addresses: o.Addresses, Proxy: o.Proxy, Valid: o.Valid}
	if err := f.save(); err != nil {
		return nil, err
	}
	return file, writeFile(file.Path, file.Format())
}

// sign gives file a new key, its JWT and the cluster's data. It returns the public key.
func (f *Folder) sign(file *credentials.File) (string, error) {
	if len(file.Addresses) == 0 {
		file.Addresses, file.Proxy = f.Addresses(), f.registry.Proxy
	}
	if file.Authority = f.secrets.authority; file.Role == credentials.Administrator {
		file.GossipKey = f.secrets.GossipKey
	}
	user, err := newSigner(nkeys.PrefixByteUser)
	if err != nil {
		return "", err
	}
	claims := jwt.NewUserClaims(user.public)
	claims.SetScoped(true)
	claims.Name, claims.IssuerAccount, claims.Tags = file.Name, f.secrets.Account.public, file.Tags()
	if !file.Expires.IsZero() {
		claims.Expires = file.Expires.Unix()
	}
	if file.JWT, err = claims.Encode(f.secrets.Roles[file.Role].pair); err != nil {
		return "", err
	}
	seed, err := user.pair.Seed()
	file.Seed = string(seed)
	return user.public, err
}

// Revoke records that a party's file is no longer valid; [Folder.Publish] tells the running brokers. It may be repeated.
func (f *Folder) Revoke(name string) error {
	old, issued := f.registry.Parties[name]
	switch {
	case name == Brokers:
		return errors.New("the brokers' certificate cannot be revoked; if it has leaked, create new keys in an empty folder")
	case !issued:
		var names []string
		for name := range f.registry.Parties {
			names = append(names, name)
		}
		slices.Sort(names)
		return fmt.Errorf("%s has issued no credentials to %q; it knows %.300s", f.dir, name, strings.Join(names, ", "))
	}
	f.addRevoked(old.Key)
	f.revokeRetiring(func(r retiring) bool { return r.Name == name })
	return f.updateAccount()
}

func (f *Folder) addRevoked(key string) {
	delete(f.registry.Retiring, key)
	if i, found := slices.BinarySearch(f.registry.Revoked, key); !found {
		f.registry.Revoked = slices.Insert(f.registry.Revoked, i, key)
	}
}
