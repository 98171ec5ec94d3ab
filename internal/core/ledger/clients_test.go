package ledger

import (
	"reflect"
	"strings"
	"testing"
)

func TestRegisteredClientsSurviveRollbackAndEncoding(t *testing.T) {
	var s State
	for i, d := range []*Decision{
		{Kind: Register, Registers: []Registration{{"clinic-b", 2}, {"clinic-a", 0}}},
		{Kind: Begin, Timeline: 1},
		{Kind: View, View: 1, Ranks: []Member{{"clinic-b", 7}, {}}},
		{Kind: Close, Evaluators: []int{2}},
		{Kind: Begin, Timeline: 2},
	} {
		d.N = uint64(i + 1)
		s.Apply(d)
	}
	b := (&Record{State: s}).Encode()
	r, err := DecodeRecord(b)
	if err != nil || !reflect.DeepEqual(r.Clients, []string{"clinic-a", "", "clinic-b"}) || r.Ranks[0] != (Member{"clinic-b", 7}) || r.Evaluators != nil {
		t.Errorf("%s: %+v, %v", b, r, err)
	}
	if _, err := DecodeRecord([]byte(strings.Replace(string(b), `"#2"`, `"#1"`, 1))); err == nil {
		t.Error("a record that refers to a free number was accepted")
	}
	if _, err := Decode([]byte(`{"n":1,"kind":"register","registers":[{"name":"a","number":4096}]}`)); err == nil {
		t.Error("a number beyond the limit was accepted")
	}
}

func TestRecordOfMostClientsFits(t *testing.T) {
	if n := MostRegistered(MaxRanks, MaxRanks, 64, 1); n > MaxRecordBytes-4<<10 {
		t.Errorf("the record takes %d bytes", n)
	}
}

func TestASiteWithANewNumberCountsOnce(t *testing.T) {
	var s State
	apply := func(d Decision) {
		d.N = s.N + 1
		s.Apply(&d)
	}
	apply(Decision{Kind: Begin, Timeline: 1})
	for _, site := range []Registration{{"north", 3}, {"south", 0}, {"north", 0}, {"north", 1}} {
		ranks := []Member{{site.Name, 1}}
		apply(Decision{Kind: Register, Registers: []Registration{site}})
		apply(Decision{Kind: Open, Step: s.Next, View: s.View + 1, Ranks: ranks, Round: &Round{Step: s.Next, Clients: []int{site.Number}}})
		apply(Decision{Kind: Close, Step: s.Next, Ranks: ranks})
		apply(Decision{Kind: Register, Removal: &Removal{Registration: site}})
	}
	if s.Study.TookPart != 2 {
		t.Errorf("after two sites, the study is %+v", s.Study)
	}
}
