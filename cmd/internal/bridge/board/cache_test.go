package board

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

const testPiece = 100

// network connects caches in virtual time.
type network struct {
	caches map[string]*cache
	queue  []message
	now    time.Time
}

func (n *network) join(id string) *cache {
	if n.caches == nil {
		n.caches = map[string]*cache{}
	}
	n.caches[id] = newCache(id, testPiece, func(m message) { n.queue = append(n.queue, m) })
	return n.caches[id]
}

// settle delivers each message as often as copies says.
func (n *network) settle(copies func(message) int) {
	for len(n.queue) > 0 {
		sent := n.queue[0]
		n.queue = n.queue[1:]
		for range copies(sent) {
			for id, c := range n.caches {
				if m, ok := decode(sent.encode()); ok && (sent.to == id || sent.to == everybody) {
					c.receive(m, n.now)
				}
			}
		}
	}
}

func once(message) int { return 1 }

func resultOf(k Key) []byte { return bytes.Repeat(fmt.Append(nil, k), 20*k.Batch) }

// withHolders returns a network in which ten boards hold three results each, and a reader that has come after them.
func withHolders() (n *network, reader *cache, keys []Key) {
	n = &network{}
	for i := range 10 {
		c := n.join(fmt.Sprint("b", i))
		for batch := 1; batch <= 3; batch++ {
			k := Key{fmt.Sprint(i), batch}
			c.post(Post{Topic: "t", Caller: k.Caller, Results: map[int][]byte{batch: resultOf(k)}})
			keys = append(keys, k)
		}
	}
	n.settle(once)
	reader = n.join("reader")
	reader.post(Post{Topic: "t", Caller: "late"})
	n.settle(once)
	return n, reader, keys
}

func TestLargeResultsTravelOnRequestWithinAWindow(t *testing.T) {
	n, reader, keys := withHolders()
	reader.want(keys, n.now)
	n.settle(func(m message) int {
		if len(n.queue) >= window || len(m.data) > testPiece || len(m.data) > 0 && m.to != "reader" {
			t.Fatalf("%d bytes go to %s, and %d more messages are in flight", len(m.data), m.to, len(n.queue))
		}
		return 1
	})
	if got, held := len(reader.takeNews().Results), len(n.caches["b0"].present.results); got != len(keys) || held != 3 {
		t.Errorf("the reader has %d of %d results, and a board that has asked for none holds %d", got, len(keys), held)
	}
}

func TestFetchesThroughLossesCopiesAndDeadHolders(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		n, reader, keys := withHolders()
		for i := range window + 1 {
			delete(n.caches, fmt.Sprint("b", i))
		}
		reader.want(keys, n.now)
		for range 200 {
			n.settle(func(message) int { return (random.IntN(20) + 14) / 15 })
			n.now = n.now.Add(time.Second)
			reader.fetch(n.now)
		}
		results := reader.takeNews().Results
		if len(results) != 15 || len(reader.fetches.holders) > 0 {
			t.Errorf("seed %d: %d of 15 results have come, and %d holders are still asked", seed, len(results), len(reader.fetches.holders))
		}
		for _, r := range results {
			if !bytes.Equal(r.Data, resultOf(r.Key)) {
				t.Errorf("seed %d: %v is %q", seed, r.Key, r.Data)
			}
		}
	}
}

func TestBroadcastsOutliveTheirSenderAndKeepToTheirTopic(t *testing.T) {
	n, k := &network{}, Key{"early", 1}
	late := n.join("late")
	n.join("gone").post(Post{Topic: "t", Caller: k.Caller, Note: "done", Results: map[int][]byte{k.Batch: []byte("x")}, Broadcast: true})
	n.settle(once)
	for topic, want := range map[string]int{"t": 1, "other": 0} {
		late.post(Post{Topic: topic, Caller: topic})
		late.want([]Key{k}, n.now)
		if news := late.takeNews(); len(news.Notes) != want || len(news.Results) != want {
			t.Errorf("topic %s: got %v", topic, news)
		}
	}
}

func TestOldTopicsAreForgotten(t *testing.T) {
	for size, want := range map[int]int{1: keptTopics + 1, keptBytes / 8: 10} {
		c, data := new(network).join("a"), make([]byte, size)
		c.post(Post{Topic: "present", Caller: "a"})
		for i := range 2 * keptTopics {
			c.receive(message{Kind: kindResult, From: "b", Topic: fmt.Sprint(i), data: data}, time.Time{})
		}
		if len(c.topics) != want || c.topics[0] != c.present {
			t.Errorf("results of %d bytes: %d topics from %q on, want %d", size, len(c.topics), c.topics[0].name, want)
		}
	}
}

func FuzzMessage(f *testing.F) {
	for _, kind := range []string{kindHello, kindNote, kindResult, kindAsk, kindPiece} {
		for _, at := range []int{-1, 0, 1 << 30} {
			f.Add(message{Kind: kind, From: "b1", Topic: "t", Key: Key{"0", 1}, At: at, data: []byte("x")}.encode())
		}
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m, ok := decode(b)
		if !ok {
			return
		}
		n, reader, keys := withHolders()
		reader.want(keys, n.now)
		for _, c := range n.caches {
			c.receive(m, n.now)
		}
		for _, answer := range n.queue {
			if answer.to == everybody {
				t.Errorf("%q is answered with a broadcast", b)
			}
		}
	})
}
