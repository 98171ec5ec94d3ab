package loopback

import (
	"errors"
	"net/netip"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

var address = netip.MustParseAddrPort("127.0.0.1:4222")

func record(t *testing.T, dir string, at netip.AddrPort, token string) *Record {
	t.Helper()
	r, err := Create(dir, at)
	if err == nil {
		err = r.Set(token)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	return r
}

func wantToken(t *testing.T, at netip.AddrPort, extra, want string, wantErr error) {
	t.Helper()
	if got, err := Token(at, extra); got != want || !errors.Is(err, wantErr) {
		t.Errorf("at %v: got %q and %v, want %q and %v", at, got, err, want, wantErr)
	}
}

func TestTokenGoesOnlyToTheRunningBroker(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	dir, _ := UserRecords()
	r := record(t, dir, address, "")
	wantToken(t, address, "", "", ErrNotReady)
	if err := r.Set("secret"); err != nil {
		t.Fatal(err)
	}
	wantToken(t, address, "", "secret", nil)
	record(t, dir, address, "") // A second broker tries the same port.
	wantToken(t, address, "", "secret", nil)
	remote := netip.MustParseAddrPort("192.0.2.1:4222")
	record(t, dir, remote, "secret")
	wantToken(t, remote, "", "", nil)
	for _, other := range []string{"127.0.0.1:422", "127.0.0.2:4222", "[::1]:4222"} {
		wantToken(t, netip.MustParseAddrPort(other), "", "", nil)
	}
}

func TestRecordOfKilledBrokerHasNoEffect(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	dir := t.TempDir()
	killed := record(t, dir, address, "secret")
	wantToken(t, address, "", "", nil)
	wantToken(t, address, dir, "secret", nil)
	t.Setenv(Variable, dir)
	wantToken(t, address, "", "secret", nil)
	killed.lock.Close()
	wantToken(t, address, dir, "", nil)
	if Recorded(dir) {
		t.Error("the broker counts as running")
	}
	next := record(t, dir, address, "next")
	if left := records(dir, ""); !slices.Equal(left, []string{next.path}) || !Recorded(dir) {
		t.Errorf("got the records %v, want only that of the running broker", left)
	}
}

func TestBrokersThatStartTogetherGetOneToken(t *testing.T) {
	state := t.TempDir()
	t.Setenv("XDG_STATE_HOME", state)
	tokens := make([]string, 16)
	var all sync.WaitGroup
	for i := range tokens {
		all.Go(func() { tokens[i], _ = UserToken() })
	}
	all.Wait()
	if distinct := slices.Compact(tokens); len(distinct) != 1 || len(distinct[0]) < 20 {
		t.Errorf("got the tokens %q", distinct)
	}
	if info, err := os.Stat(filepath.Join(state, "tributary", "token")); err != nil || info.Mode()&0o077 != 0 {
		t.Errorf("got %v and %v, want a private file", info, err)
	}
}

func TestProcessWithoutHomeFindsTheUsersRecords(t *testing.T) {
	account, err := user.Current()
	if err != nil {
		t.Skip("NOT RUN: this user has no account")
	}
	t.Setenv("XDG_STATE_HOME", "")
	t.Setenv("HOME", "")
	if dir, err := UserRecords(); err != nil || !strings.HasPrefix(dir, account.HomeDir) {
		t.Errorf("got %q and %v, want a folder in %s", dir, err, account.HomeDir)
	}
}
