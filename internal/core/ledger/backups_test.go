package ledger

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func servers(names ...string) (all []Server) {
	for _, name := range names {
		all = append(all, Server{Node: name})
	}
	return all
}

// replicated returns the state of three shards whose primaries are on a, b and c, and whose backups are on b, c and a.
func replicated() State {
	var s State
	s.Apply(&Decision{N: 1, Kind: Begin, Timeline: 1, Epochs: []uint64{1, 1, 1}, Placement: PlaceWithBackups(servers("a", "b", "c"), servers("b", "c", "a"))})
	return s
}

func failoverOf(s *State, node string) *Decision {
	return s.FailoverOf(Failure{Node: node, Cause: Silent, Millis: 1000}, func(_ int, on Server) bool { return on.Node == node })
}

func TestFailover(t *testing.T) {
	s := replicated()
	d, err := Decode(failoverOf(&s, "a").Encode())
	if err != nil || !s.Apply(d) {
		t.Fatal(err, s.Check(d))
	}
	want := PastFailover{Failure: Failure{"a", Silent, 1000}, Decision: 2, Timeline: 1, Promoted: 1, Removed: 1}
	if !slices.Equal(s.Nodes(), []string{"b", "b", "c"}) || !slices.Equal(s.BackupNodes(), []string{"", "c", ""}) || !slices.Equal(s.Epochs, []uint64{2, 1, 1}) ||
		s.Has("a") || s.Replicas("c") != 2 || s.Timeline != 1 || s.Rollbacks != 0 || s.Failovers != 1 || *s.LastFailover != want {
		t.Errorf("after the failover: %+v, %+v", s, s.LastFailover)
	}
	if d := failoverOf(&s, "a"); d != nil {
		t.Errorf("a second failover of the same server: %s", d.Encode())
	}
	s.Apply(&Decision{N: 3, Kind: Finish})
	if s.Backups != nil || !slices.Equal(s.Nodes(), []string{"b", "b", "c"}) {
		t.Errorf("the finished job has the placement %+v", s.Placement)
	}
}

// A process that missed failovers gets one decision for all of them, and already has the new epochs when it acts on it.
func TestCatchUpWithFailovers(t *testing.T) {
	s := replicated()
	f := Follower{State: s}
	s.Apply(failoverOf(&s, "a"))
	s.Apply(failoverOf(&s, "b"))
	var kinds []Kind
	for d := range f.Read((&Record{State: s}).Encode()) {
		if kinds = append(kinds, d.Kind); !slices.Equal(f.Epochs, []uint64{2, 3, 1}) {
			t.Errorf("the epochs at %s are %v", d.Kind, f.Epochs)
		}
	}
	if !slices.Equal(kinds, []Kind{Failover, View}) || !reflect.DeepEqual(f.Placement, s.Placement) || f.Failovers != 2 {
		t.Errorf("decisions %v lead to %+v", kinds, f.State)
	}
}

func TestInvalidFailovers(t *testing.T) {
	place := func(owners, backups []Server) func(*Decision) {
		return func(d *Decision) { d.Placement = PlaceWithBackups(owners, backups) }
	}
	for want, change := range map[string]func(*Decision){
		"are both on b":          place(servers("b", "b", "c"), servers("b")),
		"c, which is not the":    place(servers("c", "b", "c"), nil),
		"starts a backup":        place(servers("b", "b", "c"), servers("c")),
		"epoch 1 instead of 2":   func(d *Decision) { d.Epochs[0] = 1 },
		"epoch 2 instead of 1":   func(d *Decision) { d.Epochs[1] = 2 },
		"in timeline 2 follows":  func(d *Decision) { d.Timeline = 2 },
		"names no failure":       func(d *Decision) { d.Failure = nil },
		"is on server 7 of":      func(d *Decision) { d.Backups[0] = 7 },
		"1 backups for 3 shards": func(d *Decision) { d.Backups = d.Backups[:1] },
	} {
		s := replicated()
		d := failoverOf(&s, "a")
		change(d)
		record := (&Record{State: s, Last: d}).Encode()
		if _, err := DecodeRecord(record); !errors.Is(err, ErrDecision) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: the record: %v", want, err)
		}
		for _, payload := range [][]byte{d.Encode(), record} {
			f := Follower{State: s}
			for range f.Read(payload) {
			}
			if !reflect.DeepEqual(f.State, s) {
				t.Errorf("%s: a follower applied %s", want, payload)
			}
		}
	}
	begin := &Decision{N: 1, Kind: Begin, Timeline: 1, Epochs: []uint64{1}, Placement: PlaceWithBackups(servers("a"), []Server{{Node: "a", Process: 2}})}
	if _, err := Decode(begin.Encode()); !errors.Is(err, ErrDecision) {
		t.Errorf("a timeline with both replicas on one node: %v", err)
	}
}

// No failover that a reader accepts puts both replicas of a shard on one node or adds a server.
func FuzzFailover(f *testing.F) {
	s := replicated()
	f.Add(failoverOf(&s, "a").Encode())
	f.Fuzz(func(t *testing.T, payload []byte) {
		s := replicated()
		if d, err := Decode(payload); err != nil || d.Kind != Failover || !s.Apply(d) {
			return
		}
		was := replicated()
		for k, backup := range s.BackupNodes() {
			if old, _ := was.Backup(k); backup == s.Owner(k).Node || s.Owner(k) != was.Owner(k) && s.Owner(k) != old {
				t.Errorf("shard %d in %+v", k, s.Placement)
			}
		}
	})
}
