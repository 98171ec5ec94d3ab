package sitelink

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/base/pieces"
	"tributary/internal/test/tier"
)

var long = randomBytes(1, 3*pieces.Len+5)

// Each call reaches its site once and gets its own reply, although messages are lost and repeated.
func TestLossyNetwork(t *testing.T) {
	for seed := range uint64(tier.Pick(8, 100, 2000)) {
		runRig(t, seed, 0.2, func(r *rig) {
			h, _ := r.listen(7)
			north, _ := r.mustJoin(LinkOptions{Site: "north"})
			south, _ := r.mustJoin(LinkOptions{Site: "south"})
			for round := range byte(4) {
				a := r.call(h, 0, allocate, []byte{round}, long, nil)
				b := r.call(h, 1, allocate, []byte{round, 1}, randomBytes(round, int(round)*pieces.Len))
				r.echo(south)
				r.echo(north)
				r.wantEcho(a)
				r.wantEcho(b)
			}
		})
	}
}

// On a sound network no timer is needed, and a part that the site holds does not travel again.
func TestPartsTravelOnce(t *testing.T) {
	for _, model := range [][]byte{long, long[:100_000]} {
		runRig(t, 0, 0, func(r *rig) {
			began := time.Now()
			h, _ := r.listen(7)
			l, _ := r.mustJoin(LinkOptions{Site: "north"})
			for round := range byte(3) {
				c := r.call(h, 0, allocate, []byte{round}, model)
				r.echo(l)
				r.wantEcho(c)
			}
			if sent := r.sent("script"); sent > len(model)+1000 || time.Since(began) > 0 {
				r.Errorf("the script has sent %d bytes in %v for a part of %d", sent, time.Since(began), len(model))
			}
		})
	}
}

func TestSiteIsKilled(t *testing.T) {
	runRig(t, 0, 0, func(r *rig) {
		h, _ := r.listen(7)
		c := r.call(h, 0, allocate, []byte("fit"), long)
		wantWait(r, h, "has not joined")
		first, conn := r.mustJoin(LinkOptions{Site: "north"})
		if _, err := r.next(first); err != nil {
			r.Fatal(err)
		}
		wantWait(r, h, "is working on its call")
		conn.kill()
		if _, _, err := r.join(LinkOptions{Site: "north"}); err == nil || !strings.Contains(err.Error(), "pass replace=True") {
			r.Fatalf("a second process within the timeout: %v", err)
		}
		wantWait(r, h, "is silent")
		time.Sleep(10 * time.Second)
		second, _ := r.mustJoin(LinkOptions{Site: "north"})
		r.echo(second)
		r.wantEcho(c)
		second.Close()
		r.call(h, 0, allocate, nil)
		wantWait(r, h, "has left")
	})
}

func wantWait(r *rig, h *Hub, state string) {
	r.Helper()
	synctest.Wait()
	if sites := h.News().Sites; h.seats[0].call == nil || h.seats[1].call != nil || sites[0].State != state {
		r.Errorf("the sites are %v, want a call only to north, which %s", sites, state)
	}
}

func TestReplacedProcessCannotAnswer(t *testing.T) {
	runRig(t, 0, 0, func(r *rig) {
		h, _ := r.listen(7)
		old, _ := r.mustJoin(LinkOptions{Site: "north", Replace: true})
		c := r.call(h, 0, allocate, []byte("fit"), long)
		call, _ := r.next(old)
		next, _ := r.mustJoin(LinkOptions{Site: "north", Replace: true})
		old.Reply(call, []byte("stale"))
		if _, err := r.next(old); !errors.Is(err, ErrReplaced) {
			r.Errorf("the old process got %v", err)
		}
		r.echo(next)
		r.wantEcho(c)
	})
}

// The numbers of a new script's calls begin again, and a reply to the old script's call must not answer one of them.
func TestScriptIsKilled(t *testing.T) {
	runRig(t, 0, 0, func(r *rig) {
		h, conn := r.listen(7)
		l, _ := r.mustJoin(LinkOptions{Site: "north"})
		r.call(h, 0, allocate, []byte("round 5"))
		stale, _ := r.next(l)
		conn.kill()
		h, conn = r.listen(7)
		c := r.call(h, 0, allocate, []byte("round 4"), long)
		time.Sleep(2 * quietAfter)
		l.Reply(stale, []byte("stale"))
		r.echo(l)
		r.wantEcho(c)
		conn.kill()
		r.listen(8)
		if _, err := r.next(l); !errors.Is(err, ErrOtherRun) {
			r.Errorf("with a new run, the site got %v", err)
		}
	})
}

func TestSecondScriptIsIgnored(t *testing.T) {
	runRig(t, 0, 0, func(r *rig) {
		h, _ := r.listen(7)
		l, _ := r.mustJoin(LinkOptions{Site: "north"})
		r.listen(8)
		time.Sleep(time.Minute)
		c := r.call(h, 0, allocate, long)
		r.echo(l)
		r.wantEcho(c)
	})
}

func TestRefusals(t *testing.T) {
	runRig(t, 0, 0, func(r *rig) {
		h, _ := r.listen(7)
		for want, o := range map[string]LinkOptions{
			"is not among the sites": {Site: "west"},
			"pass number=1":          {Site: "south", Number: new(0)},
		} {
			if _, _, err := r.join(o); !errors.Is(err, wire.ErrForbidden) || !strings.Contains(err.Error(), want) || !strings.Contains(fmt.Sprint(h.News().Events), want) {
				r.Errorf("%s got %v, want %q at both ends", o.Site, err, want)
			}
		}
		l, _ := r.mustJoin(LinkOptions{Site: "south", Number: new(1)})
		if run, number := l.Seat(); run != 7 || number != 1 {
			r.Errorf("south has number %d in run %d", number, run)
		}
	})
}

// A site knows its own subjects only. With them, it can neither fetch another site's call nor answer it, even if it
// knows all nonces.
func TestSitesAreApart(t *testing.T) {
	runRig(t, 0, 0, func(r *rig) {
		h, _ := r.listen(7)
		north, _ := r.mustJoin(LinkOptions{Site: "north"})
		south, conn := r.mustJoin(LinkOptions{Site: "south"})
		c := r.call(h, 0, allocate, long)
		call, _ := r.next(north)
		synctest.Wait()
		before := r.sent("script")
		for _, as := range []*Link{north, south} {
			request := as.header()
			call.parcel.ask(request, pieces.Due[partKey]{Request: pieces.Request{Ref: pieces.NewValue(long).Ref, Len: 100}})
			conn.Publish(comm.CoordSubject(testJob, "south"), request, nil)
			forged := outgoing{call.parcel.number, []pieces.Value{pieces.NewValue([]byte("forged"))}}
			forged.offer(sender{*as.header(), south.send}, 100, nil)
		}
		synctest.Wait()
		if sent := r.sent("script") - before; sent != 0 {
			r.Errorf("the script has sent %d bytes to south", sent)
		}
		north.Reply(call, long)
		r.wantEcho(c)
	})
}

func TestBadReplyFailsOnlyItsCall(t *testing.T) {
	errLarge := errors.New("too large")
	runRig(t, 0, 0, func(r *rig) {
		h, _ := r.listen(7)
		north, _ := r.mustJoin(LinkOptions{Site: "north"})
		south, _ := r.mustJoin(LinkOptions{Site: "south"})
		other := r.call(h, 1, allocate, long)

		c := r.call(h, 0, func([]uint64) ([][]byte, error) { return nil, errLarge }, long)
		r.echo(north)
		if err := <-c.err; !errors.Is(err, ErrBadReply) || !errors.Is(err, errLarge) {
			r.Errorf("a large reply: %v", err)
		}

		c = r.call(h, 0, allocate, nil)
		call, _ := r.next(north)
		north.whileOpen(func() {
			north.reply = &outgoing{call.parcel.number, []pieces.Value{{Ref: pieces.Ref{Len: uint64(len(long)), Sum: 1}, Data: long}}}
		})
		if err := <-c.err; !errors.Is(err, ErrBadReply) || !errors.Is(err, errChecksum) {
			r.Errorf("a reply with another checksum: %v", err)
		}

		c = r.call(h, 0, allocate, []byte("next"), long)
		r.echo(north)
		r.wantEcho(c)
		r.echo(south)
		r.wantEcho(other)
	})
}

func TestReportNamesUnreachableSites(t *testing.T) {
	runRig(t, 0, 0, func(r *rig) {
		h, _ := r.listen(7)
		said := make(chan string, 100)
		go h.Report(r.Context(), func(n News) {
			if n.WaitIsDue {
				said <- fmt.Sprintf("%s since %v; %s", n.Sites[0].State, n.Sites[0].AwaitedSince.Sub(n.Sites[1].AwaitedSince), n.Sites[1].State)
			}
		})
		r.mustJoin(LinkOptions{Site: "north"})
		r.call(h, 0, allocate, nil)
		time.Sleep(sayBusy / 2)
		if len(said) > 0 {
			r.Errorf("a site that works is reported: %s", <-said)
		}
		r.call(h, 1, allocate, nil)
		const want = "is working on its call since -30s; has not joined"
		if text := <-said; text != want {
			r.Errorf("got %q", text)
		}
		if time.Sleep(30 * time.Minute); len(said) < 5 || len(said) > 12 {
			r.Errorf("%d reports in half an hour", len(said))
		}
	})
}

func TestAbsentSiteIsToldWhyItWaits(t *testing.T) {
	runRig(t, 0, 0, func(r *rig) {
		r.listen(7, "south")
		for _, name := range []string{"north", "south"} {
			l, _ := r.mustJoin(LinkOptions{Site: name})
			var said string
			l.opts.OnWait = func(text string) { said = text }
			if _, err := r.next(l); !errors.Is(err, context.DeadlineExceeded) || strings.Contains(said, "absent=") != (name == "south") {
				r.Errorf("%s says %q, and ends with %v", name, said, err)
			}
		}
	})
}

// Deliver waits longer for a site that is connected than for an absent one.
func TestDeliver(t *testing.T) {
	runRig(t, 0, 0, func(r *rig) {
		h, _ := r.listen(7)
		north, _ := r.mustJoin(LinkOptions{Site: "north"})
		go func() {
			call, _ := r.next(north)
			time.Sleep(2 * time.Minute)
			north.Reply(call)
		}()
		began := time.Now()
		got := maps.Collect(h.Deliver(r.Context(), []int{0, 1}, []pieces.Value{pieces.NewValue(long)}, time.Minute, time.Hour))
		if took := time.Since(began); !maps.Equal(got, map[int]bool{0: true, 1: false}) || took > 3*time.Minute {
			r.Errorf("got %v after %v", got, took)
		}
	})
}

// A reply within the site's budget needs no request, and a longer one waits for requests.
func TestFirstPiecesAreNotRequested(t *testing.T) {
	runRig(t, 0, 0, func(r *rig) {
		h, _ := r.listen(7)
		l, _ := r.mustJoin(LinkOptions{Site: "north"})
		synctest.Wait()
		l.whileOpen(func() { l.budget = uint64(len(long)) + 100 })
		for parts, want := range []int{1: 0, 2: 4} {
			before := r.count(wire.AskParcel)
			c := r.call(h, 0, allocate, [][]byte{randomBytes(byte(parts), len(long)), long}[:parts]...)
			r.echo(l)
			r.wantEcho(c)
			if got := r.count(wire.AskParcel) - before; got != want {
				r.Errorf("%d parts took %d requests, want %d", parts, got, want)
			}
		}
	})
}

// No offer and no piece crashes a receiver, or makes it accept bytes that were not offered.
func FuzzReplies(f *testing.F) {
	part := pieces.NewValue([]byte("reply"))
	f.Add(encodeOffers([]offer{{part.Ref, 1}, {}}), uint32(0), uint64(0), part.Data)
	f.Add(encodeOffers([]offer{{pieces.Ref{Len: 1 << 63}, 255}}), uint32(9), uint64(1<<63), []byte{})
	f.Add(bytes.Repeat([]byte{1}, 3*entryBytes+1), uint32(1), uint64(3), part.Data)
	f.Fuzz(func(t *testing.T, tail []byte, index uint32, at uint64, data []byte) {
		offers, err := decodeOffers(tail)
		if err != nil {
			return
		}
		if again := encodeOffers(offers); !bytes.Equal(again, tail) || len(offers) > maxParts {
			t.Fatalf("%x decodes to %d parts, which encode to %x", tail, len(offers), again)
		}
		in := incoming{receiver: pieces.NewReceiver[partKey](pieces.Config{Retry: probeAfter})}
		room := func(lengths []uint64) ([][]byte, error) {
			if slices.ContainsFunc(lengths, func(n uint64) bool { return n > 2*pieces.Len }) {
				return nil, errors.New("too large")
			}
			return allocate(lengths)
		}
		if len(offers) == 0 || in.begin(offers, room, nil, 0) != nil {
			return
		}
		m := wire.Message{Header: wire.Header{Chunk: index}, Tail: data}
		wire.PieceReply{Ref: offers[int(index)%len(offers)].ref, At: at, Data: data}.Put(&m.Header)
		if in.take(&m, 0) != nil || in.missing > 0 {
			return
		}
		for i, got := range in.data() {
			if len(got) > 0 && pieces.NewValue(got).Ref != offers[i].ref {
				t.Errorf("part %d is accepted with other bytes than were offered", i)
			}
		}
	})
}
