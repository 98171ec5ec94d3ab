package client

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/mask"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
	"tributary/optim"
)

// secureJob returns the record of a job for the sites s0 to s2, and their keys.
func secureJob(t *testing.T) (*job.Record, []*SiteKeys) {
	t.Helper()
	keys, roster := make([]*SiteKeys, 3), make([]string, 3)
	for i := range keys {
		secret, public, _ := mask.NewKey(rand.Reader)
		keys[i], roster[i] = &SiteKeys{secret, roster}, fmt.Sprintf("s%d %s", i, public)
	}
	spec, err := jobfile.Parse(fmt.Appendf(nil, `{name: %s, shards: 1, data: {name: local},
  model: {kind: tensors, tensors: [{name: w, shape: [3]}, {name: own, shape: [1], buffer: true, merge: local}]},
  federated: {clients: 3, rounds: 2}, secure_sum: {roster: [%s]}}`, testJob, strings.Join(roster, ", ")))
	if err != nil {
		t.Fatal(err)
	}
	return job.NewRecord(spec, nil), keys
}

// welcomedSite returns the session of site number i, which has got the record.
func welcomedSite(t *testing.T, i int, keys *SiteKeys, rec *job.Record) *script {
	t.Helper()
	record, err := rec.Encode()
	if err != nil {
		t.Fatal(err)
	}
	name := fmt.Sprint("s", i)
	x := &script{t: t, now: time.Second}
	x.s = NewSession(SessionConfig{Job: testJob, Worker: name, Nonce: 77, Open: plan.Open, SiteKeys: keys})
	x.hear(wire.Header{Kind: wire.Welcome, Worker: name, Seq: 77, Incarnation: 5}, record)
	return x
}

// told is what the test's server tells a site about a round.
type told struct {
	ledger.Decision
	params []float32
}

// openingFor returns an honest opening of the first round for the sites.
func openingFor(sites []*script) *told {
	o := &told{ledger.Decision{Kind: ledger.Open, Round: &ledger.Round{Clients: []int{0, 1, 2}}}, make([]float32, 4)}
	for _, x := range sites {
		h, _ := x.s.Beat()
		o.Ranks = append(o.Ranks, ledger.Member{Worker: h.Worker, Incarnation: 5})
		o.Round.Sessions = append(o.Round.Sessions, h.SessionKey)
	}
	return o
}

// trainSecurely opens a round, and returns the payload that the site sends for an update with the given value, or nil.
func (x *script) trainSecurely(o *told, value float32) []byte {
	x.t.Helper()
	if x.n == 0 {
		x.decide(ledger.Decision{Kind: ledger.Begin, Timeline: 1, Epochs: []uint64{10}})
	}
	o.View = x.s.led.View + 1
	x.decide(o.Decision)
	params := wire.Bytes32(o.params)
	x.fromShard(0, wire.Header{Kind: wire.Params, Count: 4, CRC: wire.Checksum(params)}, params)
	work, ok := x.s.Take(x.now)
	if !ok {
		return nil
	}
	update := map[optim.Role][]float32{optim.Delta: {value, 0, -value, 1e30}}
	outs, _ := x.s.Push(Contribution{Rank: work.Ranks[0], Extra: update, Examples: 1000}, x.now)
	return payloadOf(outs)
}

func payloadOf(outs []Out) (payload []byte) {
	for _, o := range outs {
		payload = append(payload, o.Tail...)
	}
	return payload
}

func (x *script) wantRefusal(text string) {
	x.t.Helper()
	if err := x.s.Err(); err == nil || !strings.Contains(err.Error(), text) {
		x.t.Errorf("the session ends with %v, want %q", err, text)
	}
}

// secureSites returns three sites. The first has got a job with the given assignments.
func secureSites(t *testing.T, sets ...string) []*script {
	t.Helper()
	rec, keys := secureJob(t)
	sites := []*script{nil, welcomedSite(t, 1, keys[1], rec), welcomedSite(t, 2, keys[2], rec)}
	if err := jobfile.Apply(rec.Spec, sets...); err != nil {
		t.Fatal(err)
	}
	sites[0] = welcomedSite(t, 0, keys[0], rec)
	return sites
}

// The test's server tells the first site something else than the others. That site refuses, or the masks remain.
func TestServerCannotSingleOutASite(t *testing.T) {
	_, forged, _ := mask.NewKey(rand.Reader)
	for name, c := range map[string]struct {
		sets    []string
		change  func(*told)
		refusal string
		cancels bool
	}{
		"nothing":             {cancels: true},
		"a server's setting":  {sets: []string{"checkpoint.every=7"}, cancels: true},
		"rate":                {sets: []string{"federated.local.lr=1e-9"}},
		"model":               {change: func(o *told) { o.params[1] = 1e-30 }},
		"attempt":             {change: func(o *told) { o.Round.Try++ }},
		"another session key": {change: func(o *told) { o.Round.Sessions[1] = forged }},
		"its session key":     {change: func(o *told) { o.Round.Sessions[0] = forged }, refusal: "session key"},
		"no session keys":     {change: func(o *told) { o.Round.Sessions = nil }, refusal: "without site s0"},
		"fewer sites":         {change: func(o *told) { o.Ranks[2] = o.Ranks[1] }, refusal: "without site s2"},
		"other sites":         {change: func(o *told) { o.Ranks[1].Worker = "x" }, refusal: "without site s1"},
		"config":              {change: func(o *told) { o.Round.Configs = []string{`{"lr":0}`} }, refusal: "config"},
	} {
		t.Run(name, func(t *testing.T) {
			sites := secureSites(t, c.sets...)
			o := openingFor(sites)
			if c.change != nil {
				c.change(o)
			}
			first := sites[0].trainSecurely(o, 1)
			if c.refusal != "" {
				if sites[0].wantRefusal(c.refusal); first != nil {
					t.Error("the site has sent an update")
				}
				return
			}
			sum := make([]int64, 4)
			check := wire.AddMasked(sum, first)
			for _, x := range sites[1:] {
				check += wire.AddMasked(sum, x.trainSecurely(openingFor(sites), 1))
			}
			readable := slices.Equal(sum, []int64{3000 << 31, 0, -3000 << 31, 0})
			if readable != c.cancels || (check == 0) != c.cancels {
				t.Errorf("the sum is %v, and that of the check words %d", sum, check)
			}
		})
	}
}

func TestSiteMasksOnceForARound(t *testing.T) {
	sites := secureSites(t)
	x := sites[0]
	first := x.trainSecurely(openingFor(sites), 1)
	x.tick(time.Minute)
	x.fromShard(0, wire.Header{Kind: wire.Arrived, Seq: x.said(wire.AskPush)[0].Seq}, []byte{0, 0})
	if again := payloadOf(x.out); len(first) != 40 || !bytes.Equal(again, first) {
		t.Errorf("the site sends %x, and then %x", first, again)
	}
	if x.trainSecurely(openingFor(sites), 2) != nil {
		t.Error("the site answers a repeated opening")
	}
	x.wantRefusal(mask.ErrUsed.Error())
}

func TestSiteSendsNothingThatCouldOverflow(t *testing.T) {
	for value, sends := range map[float32]bool{1 << 20: true, 1<<20 + 1: false} {
		sites := secureSites(t)
		if sent := sites[0].trainSecurely(openingFor(sites), value); (sent != nil) != sends {
			t.Errorf("for the value %v, the site sends %x", value, sent)
		}
	}
}

func TestSiteRefusesAnotherJob(t *testing.T) {
	rec, keys := secureJob(t)
	other, _ := secureJob(t)
	welcomedSite(t, 0, nil, rec).wantRefusal("roster")
	welcomedSite(t, 0, keys[1], rec).wantRefusal("another key for s0")
	welcomedSite(t, 3, keys[0], rec).wantRefusal("no site s3")
	rec.Spec.RankState = true
	welcomedSite(t, 0, keys[0], rec).wantRefusal("rank_state")
	other.Spec.SecureSum.Roster[0] = keys[0].Roster[0]
	welcomedSite(t, 0, keys[0], other).wantRefusal("first at site s1")
	other.Spec.SecureSum = job.SecureSum{}
	welcomedSite(t, 0, keys[0], other).wantRefusal("no secure_sum")
}
