package board

import (
	"slices"
	"time"
)

// Beside the topic of the present call, a cache keeps the latest topics within these limits, for callers that come late.
const (
	keptTopics = 64
	keptBytes  = 128 << 20
)

// Post is what a script says in one call of an evaluation.
type Post struct {
	Topic  string `json:"topic"` // names the evaluation
	Caller string `json:"caller"`
	Note   string `json:"note"` // replaces the caller's earlier note
	// Broadcast sends the results to all boards. Otherwise they travel only to those that ask for them.
	Broadcast bool           `json:"broadcast"`
	Results   map[int][]byte `json:"-"` // by batch
}

// Result is a result that the script has asked for.
type Result struct {
	Key
	Data []byte
}

// News is what the script has not read yet in its present call.
type News struct {
	Notes   map[string]string // by caller
	Results []Result
}

type note struct{ board, text string }

// topic holds the notes of one evaluation, the script's own results, and those that were broadcast.
type topic struct {
	name    string
	notes   map[string]note // by caller
	results map[Key][]byte
	bytes   int // of the results
}

func (t *topic) keep(k Key, data []byte) {
	t.bytes += len(data) - len(t.results[k])
	t.results[k] = data
}

// cache is the state machine of a [Board].
type cache struct {
	id     string
	piece  int // the bytes of a result that fit into one message
	out    func(message)
	topics []*topic // oldest first

	// The present call.
	caller  string
	present *topic
	news    News
	fetches fetches
}

func newCache(id string, piece int, out func(message)) *cache {
	return &cache{id: id, piece: piece, out: out, present: &topic{}}
}

func (c *cache) send(to string, t *topic, m message) {
	m.to, m.From, m.Topic = to, c.id, t.name
	c.out(m)
}

// topic returns the topic with a name. A new one displaces the oldest topics that exceed the limits.
func (c *cache) topic(name string) *topic {
	if i := slices.IndexFunc(c.topics, func(t *topic) bool { return t.name == name }); i >= 0 {
		return c.topics[i]
	}
	fresh := &topic{name: name, notes: map[string]note{}, results: map[Key][]byte{}}
	kept, bytes := []*topic{fresh}, 0
	for _, t := range slices.Backward(c.topics) {
		bytes += t.bytes
		if t == c.present || len(kept) < keptTopics && bytes <= keptBytes {
			kept = append(kept, t)
		}
	}
	slices.Reverse(kept)
	c.topics = kept
	return fresh
}

func (c *cache) post(p Post) {
	t := c.topic(p.Topic)
	if p.Caller != c.caller {
		c.begin(t, p.Caller)
	}
	for batch, data := range p.Results {
		k := Key{p.Caller, batch}
		t.keep(k, data)
		if p.Broadcast && len(data) <= c.piece {
			c.send(everybody, t, message{Kind: kindResult, Key: k, data: data})
		}
	}
	t.notes[p.Caller] = note{c.id, p.Note}
	c.sendNote(everybody, t, p.Caller)
}

func (c *cache) sendNote(to string, t *topic, caller string) {
	c.send(to, t, message{Kind: kindNote, Key: Key{Caller: caller}, data: []byte(t.notes[caller].text)})
}

// begin starts a call, for which all notes of its topic are news.
func (c *cache) begin(t *topic, caller string) {
	c.caller = caller
	c.present = t
	c.fetches = fetches{}
	c.news = News{Notes: map[string]string{}}
	for other, n := range t.notes {
		c.news.Notes[other] = n.text
	}
	c.send(everybody, t, message{Kind: kindHello})
}

func (c *cache) receive(m message, now time.Time) {
	if m.From == c.id {
		return
	}
	t := c.topic(m.Topic)
	switch m.Kind {
	case kindHello:
		for caller, n := range t.notes {
			if n.board == c.id {
				c.sendNote(m.From, t, caller)
			}
		}
	case kindNote:
		t.notes[m.Caller] = note{m.From, string(m.data)}
		if t == c.present {
			c.news.Notes[m.Caller] = string(m.data)
		}
	case kindResult:
		t.keep(m.Key, m.data)
	case kindAsk:
		if data := t.results[m.Key]; m.At < len(data) {
			end := min(m.At+c.piece, len(data))
			c.send(m.From, t, message{Kind: kindPiece, Key: m.Key, At: m.At, Last: end == len(data), data: data[m.At:end]})
		}
	case kindPiece:
		if t != c.present {
			return
		}
		if whole := c.fetches.receive(m); whole != nil {
			c.news.Results = append(c.news.Results, Result{m.Key, whole})
		}
		c.fetch(now)
	}
}

// want makes results of the present topic news, as soon as they are here.
func (c *cache) want(keys []Key, now time.Time) {
	for _, k := range keys {
		if data, here := c.present.results[k]; here {
			c.news.Results = append(c.news.Results, Result{k, data})
		} else if n, known := c.present.notes[k.Caller]; known {
			c.fetches.add(n.board, k)
		}
	}
	c.fetch(now)
}

func (c *cache) fetch(now time.Time) {
	for _, m := range c.fetches.due(now) {
		c.send(m.to, c.present, m)
	}
}

func (c *cache) hasNews() bool { return len(c.news.Notes)+len(c.news.Results) > 0 }

func (c *cache) takeNews() News {
	news := c.news
	c.news = News{Notes: map[string]string{}}
	return news
}
