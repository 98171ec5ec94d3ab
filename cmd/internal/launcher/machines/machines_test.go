package machines

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"tributary/comm/keys"
)

func TestParseList(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"mpi": "\ufeff# rack 1\r\nA slots=8 max_slots=8\r\na\r\n\r\n b:4 # spare\r\nfd00::1", "empty": "# none\n", "row": "a b\n",
		"forms": "me@a\nb 4\nc slots = 2 max_slots= 4\nme@d:2\nme@10.0.0.1\t2\n", "little": "\xff\xfea\x00\r\x00\n\x00b\x00", "big": "\xfe\xff\x00a",
		"slots": "a slots = 2 b\n", "users": "me@a me@b\n", "addresses": "10.0.0.1 10.0.0.2\n",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for text, want := range map[string]string{
		"a, B.example,[FD00::1],10.0.0.1": "[a b.example fd00::1 10.0.0.1]",
		"@mpi":                            "[a b fd00::1]",
		"@empty":                          "names no machine",
		"@row":                            "of one machine",
		"@forms":                          "[a b c d 10.0.0.1]",
		"@little":                         "[a b]",
		"@big":                            "[a]",
		"@slots":                          "of one machine",
		"@users":                          "of one machine",
		"@addresses":                      "of one machine",
		"@none":                           "none",
		"a,b,A":                           "listed twice",
		"a,,b":                            "of one machine",
		"2.5":                             "of one machine",
		"a:4222,b":                        "--port",
		"gpu[1-4]":                        "scontrol",
	} {
		if got := fmt.Sprint(ParseList(text)); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestFind(t *testing.T) {
	hosts := map[string]string{"a": "10.0.0.1", "b": "127.0.1.1", "alias": "127.0.1.1", "b-ib": "10.0.0.2"}
	id := Identity{Hostname: "b.example", Addresses: []netip.Addr{netip.MustParseAddr("10.0.0.2")}}
	id.Resolve = func(name string) []netip.Addr {
		if ip, err := netip.ParseAddr(name); err == nil {
			return []netip.Addr{ip}
		}
		if hosts[name] == "" {
			return nil
		}
		return []netip.Addr{netip.MustParseAddr(hosts[name])}
	}
	for _, c := range []struct{ list, host, want string }{
		{"a,b", "", "1 0.0.0.0"},
		{"t-10.t,t-1.t", "t-1", "1 0.0.0.0"},
		{"a,alias", "", "1 0.0.0.0"},
		{"a,b-ib", "", "1 0.0.0.0"},
		{"a,b-ib", "10.0.0.2", "1 10.0.0.2"},
		{"10.0.0.2,a", "", "0 10.0.0.2"},
		{"a,192.0.2.1", "192.0.2.1", "1 0.0.0.0"},
		{"127.0.0.1,127.0.0.2", "127.0.0.2", "1 127.0.0.2"},
		{"127.0.0.1,127.0.0.2", "", "all lead to this machine"},
		{"a,10.0.0.3", "", "b.example, is not among a and 10.0.0.3"},
	} {
		if got := fmt.Sprintln(List(strings.Split(c.list, ",")).Find(id, c.host)); !strings.Contains(got, c.want) {
			t.Errorf("%v: got %s", c, got)
		}
	}
}

func TestDecide(t *testing.T) {
	old := Plan{Run: 5, Store: 5, Size: 4, Trainers: 4}
	holds := Holding{Plan: old, Runs: []int64{5}, Own: true, Store: true}
	meets := func(holds Holding, fresh bool) State {
		return State{Phase: Meeting, Process: Process{Processes: 1, Holds: holds}, Launch: Launch{Fresh: fresh}}
	}
	states := map[rune]State{
		'e': meets(Holding{}, false),                             // an empty folder
		'0': {Phase: Meeting},                                    // -n 0
		'h': meets(holds, false),                                 // the folder of the old run
		'f': meets(holds, true),                                  // the same with --fresh
		'o': meets(Holding{Plan: Plan{Run: 3, Store: 3}}, false), // the folder of another run
		't': {Phase: Training, Launch: Launch{Plan: old}},
		'c': {Phase: Closing, Launch: Launch{Plan: old}},
	}
	for machines, want := range map[string]string{
		"eeee": "run 9, store 9, 4 train", "eee-": "waits", "0e0e": "2 train", "000": "none would train",
		"hhhh": "run 5, store 5", "hh--": "run 5, store 5", "h--h": "waits", "he-h": "waits",
		"heeh": "run 5, store 9", "hhh": "run 5, store 9", "hh-": "waits", "hhho": "another run",
		"ffff": "run 9, store 9, 4 train, deletes [5]", "fff-": "waits", "ffhh": "nothing is deleted",
		"fttt": "run 5, store 5, 4 train, deletes []", "hhhc": "waits",
	} {
		var v View
		for _, letter := range machines {
			s := states[letter]
			if letter != '-' {
				s.Started, s.Reached = 9, 3-strings.Count(machines[:3], "-")
			}
			v = append(v, s)
		}
		plan, err := Machine{List: List{"a", "b", "c", "d"}[:len(v)]}.Decide(v, false)
		got := "waits"
		if err != nil {
			got = err.Error()
		} else if plan != nil {
			got = fmt.Sprintf("run %d, store %d, %d train, deletes %v", plan.Run, plan.Store, plan.Trainers, plan.Deletes)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", machines, got, want)
		}
	}
}

func TestEmptyStoreWaitsForAllMachines(t *testing.T) {
	v := View{{Phase: Ready}, {Phase: Ready, Launch: Launch{HasBackup: true}}, {Phase: Meeting}, {}}
	for empty, want := range map[bool]string{true: "1 [2 3]", false: "1 []"} {
		if got := fmt.Sprint(v.Opener(empty)); got != want {
			t.Errorf("empty store %v: got %s, want %s", empty, got, want)
		}
	}
}

// A machine with a local folder that moves to another place in the list keeps its checkpoints.
func TestPrepareAtAnotherPlace(t *testing.T) {
	was := Folder{t.TempDir(), 1}
	is := Folder{was.Dir, 0}
	const file = "fit/gen-1-10.shard-0.db"
	err := errors.Join(was.Prepare(Note{Plan: Plan{Run: 5, Store: 5, Size: 2}}, t.Logf),
		os.MkdirAll(filepath.Join(was.Server(), "fit"), 0o700), os.WriteFile(filepath.Join(was.Server(), file), nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	if err := is.Prepare(Note{Plan: Plan{Run: 6, Store: 6, Size: 1}}, t.Logf); err == nil {
		t.Error("the plan of another run was accepted")
	}
	err = is.Prepare(Note{Plan: Plan{Run: 5, Store: 6, Size: 2, Vacant: []int{0, 1}}}, t.Logf)
	if _, missing := os.Stat(filepath.Join(is.Server(), file)); err != nil || missing != nil {
		t.Error(err, missing)
	}
}

func TestPeersNameTheirObstacle(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("SKIPPED, NOT TESTED: only Linux has many loopback addresses")
	}
	network := fmt.Sprintf("127.%d.%d.", 1+rand.N(254), rand.N(256))
	list := List{network + "1", network + "2"}
	newKeys := func() *keys.Broker {
		folder, err := keys.Create(t.TempDir(), keys.Options{Addresses: []string{"a:1"}})
		if err != nil {
			t.Fatal(err)
		}
		defer folder.Close()
		k, err := keys.ReadBroker(folder.Path(keys.Brokers), time.Now())
		if err != nil {
			t.Fatal(err)
		}
		return k
	}
	start := func(place int, release string, k *keys.Broker) *Peers {
		p, err := Listen(TCP{}, Config{Machine: Machine{list, place, list[place], DefaultPort}, Release: release}, State{}, t.Logf)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Close)
		p.Connect(k.RouteTLS())
		return p
	}
	own := newKeys()
	first := start(0, "1.0", own)
	first.Tell(Event{func(s *State) { s.Phase, s.Term = Training, 1 }})
	expect := func(release string, k *keys.Broker, want string) {
		t.Helper()
		p := start(1, release, k)
		defer p.Close()
		seen := func() string {
			return fmt.Sprintf("%v; %v; refused: %v", p.View()[0].Phase, p.Status().Awaited, p.Status().Cause)
		}
		for end := time.Now().Add(time.Minute); !strings.Contains(seen(), want); <-time.After(5 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("got %s, want %s", seen(), want)
			}
		}
	}
	expect("1.0", own, "training")
	expect("1.1", own, "refused: "+list[0]+" has version 1.0, and this machine has 1.1")
	expect("1.0", newKeys(), "has other keys")
	first.ServeFiles(func(conn net.Conn) { fmt.Fprint(conn, "a file") })
	withoutCertificate := own.RouteTLS().Clone()
	withoutCertificate.Certificates, withoutCertificate.GetClientCertificate = nil, nil
	for config, want := range map[*tls.Config]string{own.RouteTLS(): "a file", withoutCertificate: ""} {
		p := start(1, "1.0", own)
		p.tls.Store(config)
		conn, err := p.DialFiles(list[0])
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(conn); string(got) != want {
			t.Errorf("a fetch gets %q, want %q: %v", got, want, err)
		}
		conn.Close()
		p.Close()
	}
	first.ReleasePorts(BrokerPort, ServerPort, RoutePort)
	expect("1.0", own, "port 24222 of "+list[0]+" is closed")
	if err := first.Status().Cause; err != nil {
		t.Errorf("a launcher that trains has yielded: %v", err)
	}
}
